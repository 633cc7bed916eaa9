package socket

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
)

// longest is the most bytes that one hidden write sends. The kernel works on longer messages for so long that the
// runtime should know.
const longest = 4 << 10

// Quiet returns a connection that behaves as c does, and hides its reads and short writes from Go's runtime. A
// connection that is not of TCP stays as it is.
func Quiet(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return c
	}
	q := &quiet{TCPConn: tcp, raw: raw}
	q.in.step, q.out.step = q.in.receive, q.out.send
	return q
}

type quiet struct {
	*net.TCPConn
	raw     syscall.RawConn
	in, out transfer
}

// transfer is the read or the write that is under way. The connection keeps these values, so no call allocates.
type transfer struct {
	step func(fd uintptr) (over bool) // false: Go's poller waits for the socket, and calls step again

	mu     sync.Mutex // is held during a call, and guards the fields below
	bytes  []byte
	done   int
	failed error
}

// Read implements net.Conn.
func (q *quiet) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return q.TCPConn.Read(p)
	}
	n, err := q.in.run(p, q.raw.Read)
	if err == nil && n == 0 {
		return 0, io.EOF
	}
	return n, q.named("read", err)
}

// Write implements net.Conn.
func (q *quiet) Write(p []byte) (int, error) {
	if len(p) == 0 || len(p) > longest {
		return q.TCPConn.Write(p)
	}
	n, err := q.out.run(p, q.raw.Write)
	return n, q.named("write", err)
}

// named makes the error that package net would return.
func (q *quiet) named(op string, err error) error {
	if err == nil {
		return nil
	}
	var ofPoller *net.OpError
	if errors.As(err, &ofPoller) {
		err = ofPoller.Err
	} else {
		err = os.NewSyscallError(op, err)
	}
	return &net.OpError{Op: op, Net: "tcp", Source: q.LocalAddr(), Addr: q.RemoteAddr(), Err: err}
}

func (t *transfer) run(p []byte, poll func(step func(fd uintptr) bool) error) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.bytes, t.done, t.failed = p, 0, nil
	err := poll(t.step)
	t.bytes = nil
	if err == nil {
		err = t.failed
	}
	return t.done, err
}

func (t *transfer) receive(fd uintptr) (over bool) {
	for {
		t.done, t.failed = read(fd, t.bytes)
		if !errors.Is(t.failed, syscall.EINTR) {
			return !errors.Is(t.failed, syscall.EAGAIN)
		}
	}
}

func (t *transfer) send(fd uintptr) (over bool) {
	for t.done < len(t.bytes) {
		var n int
		n, t.failed = write(fd, t.bytes[t.done:])
		t.done += n
		if t.failed != nil && !errors.Is(t.failed, syscall.EINTR) {
			return !errors.Is(t.failed, syscall.EAGAIN)
		}
	}
	return true
}
