package tcprelay

import (
	"cmp"
	"errors"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"
)

// io.Copy splices too, but keeps its pipe while it waits. That would cost each idle connection four more file
// descriptors, and would hide the traffic from StreamIdleTimeout.

const (
	pipeBytes = 512 << 10
	// maxPipes bounds the descriptors and the kernel memory that slow readers can occupy. Further transfers use buffers.
	maxPipes     = 64
	maxIdlePipes = 8
	spliceFlags  = unix.SPLICE_F_MOVE | unix.SPLICE_F_NONBLOCK
)

// copyBulk splices from src to dst until a short message arrives or src ends. It holds no pipe while it waits for src.
func (r *relay) copyBulk(dst, src *end) error {
	srcRaw, err := src.socket.SyscallConn()
	if err != nil {
		return err
	}
	dstRaw, err := dst.socket.SyscallConn()
	if err != nil {
		return err
	}
	s := &splicer{}
	fill, drain := s.fill, s.drain
	for {
		if err := srcRaw.Read(fill); err != nil {
			return err
		}
		if s.pipe == nil {
			return r.copyBuffered(dst, src)
		}
		n := s.buffered
		if n == 0 { // after EOF, the next read reports it again
			s.pipe.release()
			return s.err
		}
		r.beginWrite(dst)
		err := dstRaw.Write(drain)
		if err := dst.endWrite(cmp.Or(err, s.err)); err != nil {
			s.pipe.close() // it is not empty
			return err
		}
		s.pipe.release()
		if n < smallBufferBytes {
			return nil
		}
	}
}

// splicer moves one batch of bytes through a pipe. Its methods are callbacks for syscall.RawConn.
type splicer struct {
	pipe     *pipe // nil if none is available
	buffered int
	err      error
}

// fill takes a pipe and moves the socket's input into it. It returns false, and keeps no pipe, if there is no input.
func (s *splicer) fill(fd uintptr) (finished bool) {
	s.pipe, s.buffered, s.err = takePipe(), 0, nil
	if s.pipe == nil {
		return true
	}
	s.buffered, s.err = splice(int(fd), s.pipe.writeFD, pipeBytes)
	if errors.Is(s.err, syscall.EAGAIN) {
		s.pipe.release()
		return false
	}
	return true
}

// drain moves the pipe's content to the socket. It returns false if the socket's send buffer fills up first.
func (s *splicer) drain(fd uintptr) (finished bool) {
	for s.buffered > 0 {
		var n int
		n, s.err = splice(s.pipe.readFD, int(fd), s.buffered)
		if s.err != nil {
			return !errors.Is(s.err, syscall.EAGAIN)
		}
		s.buffered -= n
	}
	return true
}

func splice(from, to, limit int) (int, error) {
	for {
		n, err := unix.Splice(from, nil, to, nil, limit, spliceFlags)
		if !errors.Is(err, syscall.EINTR) {
			return max(0, int(n)), err
		}
	}
}

type pipe struct{ readFD, writeFD int }

var (
	idlePipes = make(chan *pipe, maxIdlePipes)
	pipeCount atomic.Int32
)

// takePipe returns an empty pipe, or nil if too many are in use or none can be created.
func takePipe() *pipe {
	select {
	case p := <-idlePipes:
		return p
	default:
	}
	var fds [2]int
	if pipeCount.Add(1) > maxPipes || unix.Pipe2(fds[:], unix.O_CLOEXEC|unix.O_NONBLOCK) != nil {
		pipeCount.Add(-1)
		return nil
	}
	_, _ = unix.FcntlInt(uintptr(fds[0]), unix.F_SETPIPE_SZ, pipeBytes) // the default size works too
	return &pipe{readFD: fds[0], writeFD: fds[1]}
}

// release makes an empty pipe available again.
func (p *pipe) release() {
	select {
	case idlePipes <- p:
	default:
		p.close()
	}
}

func (p *pipe) close() {
	_ = unix.Close(p.readFD)
	_ = unix.Close(p.writeFD)
	pipeCount.Add(-1)
}
