package rawsocket

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
)

// maxRawWriteBytes is the size of the largest write that is made as a raw system call, that is, without
// notifying the Go scheduler. Larger writes keep the kernel busy for long enough that the scheduler should
// know about them.
const maxRawWriteBytes = 4 << 10

// Wrap returns a connection that behaves like c, but uses raw system calls for reads and short
// writes. It returns c itself if c is not a TCP connection.
func Wrap(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return c
	}
	wrapped := &rawConn{TCPConn: tcp, raw: raw}
	wrapped.reading.tryIO = wrapped.reading.tryRead
	wrapped.writing.tryIO = wrapped.writing.tryWrite
	return wrapped
}

// rawConn is a TCP connection whose Read and Write use raw system calls.
type rawConn struct {
	*net.TCPConn
	raw              syscall.RawConn
	reading, writing transfer
}

// transfer is the state of the read or write in progress. It is part of the connection so that no call
// allocates.
type transfer struct {
	tryIO func(fd uintptr) (finished bool) // if it returns false, Go's poller waits for the socket and calls it again

	mu        sync.Mutex // held during a Read or Write; guards the fields below
	buf       []byte
	bytesDone int
	err       error
}

// Read implements net.Conn.
func (c *rawConn) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return c.TCPConn.Read(p)
	}
	n, err := c.reading.run(p, c.raw.Read)
	if err == nil && n == 0 {
		return 0, io.EOF
	}
	return n, c.wrapError("read", err)
}

// Write implements net.Conn.
func (c *rawConn) Write(p []byte) (int, error) {
	if len(p) == 0 || len(p) > maxRawWriteBytes {
		return c.TCPConn.Write(p)
	}
	n, err := c.writing.run(p, c.raw.Write)
	return n, c.wrapError("write", err)
}

// wrapError converts err to the error that package net would return.
func (c *rawConn) wrapError(op string, err error) error {
	if err == nil {
		return nil
	}
	if pollErr, ok := errors.AsType[*net.OpError](err); ok {
		err = pollErr.Err
	} else {
		err = os.NewSyscallError(op, err)
	}
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

// run reads into or writes p, and returns the number of bytes transferred. poll is the Read or Write method
// of a syscall.RawConn.
func (t *transfer) run(p []byte, poll func(step func(fd uintptr) bool) error) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf = p
	t.bytesDone = 0
	t.err = nil
	err := poll(t.tryIO)
	t.buf = nil
	if err == nil {
		err = t.err
	}
	return t.bytesDone, err
}

// tryRead reads once into t.buf. It returns false if no data is available yet.
func (t *transfer) tryRead(fd uintptr) (finished bool) {
	for {
		t.bytesDone, t.err = read(fd, t.buf)
		if !errors.Is(t.err, syscall.EINTR) {
			return !errors.Is(t.err, syscall.EAGAIN)
		}
	}
}

// tryWrite writes the rest of t.buf. It returns false if the socket's send buffer fills up first.
func (t *transfer) tryWrite(fd uintptr) (finished bool) {
	for t.bytesDone < len(t.buf) {
		var n int
		n, t.err = write(fd, t.buf[t.bytesDone:])
		t.bytesDone += n
		if t.err != nil && !errors.Is(t.err, syscall.EINTR) {
			return !errors.Is(t.err, syscall.EAGAIN)
		}
	}
	return true
}
