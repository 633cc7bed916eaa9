package eventloop

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// netpollWaiter lets a mostly idle loop wait in Go's netpoller, like any other goroutine. Blocking in a system call
// instead keeps the runtime's monitor thread polling for up to 10 ms, which costs more than a call.
type netpollWaiter struct {
	// fd is an epoll instance that Go's netpoller watches. It contains the poller's own while isEnabled is set.
	fd        int
	file      *os.File
	conn      syscall.RawConn
	isEnabled bool
}

func (w *netpollWaiter) open() (err error) {
	w.fd, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return fmt.Errorf("creating an epoll instance: %w", err)
	}
	_ = unix.SetNonblock(w.fd, true) // if this fails, so does waitInNetpoller
	w.file = os.NewFile(uintptr(w.fd), "epoll")
	w.conn, err = w.file.SyscallConn()
	return err
}

// setMostlyIdle chooses how to wait. The caller must be the loop's goroutine, which is locked to its thread except
// while it is mostly idle.
func (p *poller) setMostlyIdle(isMostlyIdle bool) {
	w := &p.netpoll
	if isMostlyIdle == w.isEnabled {
		return
	}
	if !isMostlyIdle {
		_ = unix.EpollCtl(w.fd, unix.EPOLL_CTL_DEL, p.epollFD, nil) // fails only for a descriptor that is not watched
		w.isEnabled = false
		runtime.LockOSThread()
	} else if unix.EpollCtl(w.fd, unix.EPOLL_CTL_ADD, p.epollFD, &unix.EpollEvent{Events: unix.EPOLLIN}) == nil {
		w.isEnabled = true
		runtime.UnlockOSThread()
	}
}

// waitInNetpoller is like waitInKernel, to which it falls back if Go cannot watch an epoll instance.
func (p *poller) waitInNetpoller(timeout time.Duration) (n uintptr, errno syscall.Errno) {
	var deadline time.Time
	if timeout != noTimeout {
		deadline = time.Now().Add(timeout)
	}
	_ = p.netpoll.file.SetReadDeadline(deadline) // Read fails too
	err := p.netpoll.conn.Read(func(uintptr) (done bool) {
		n, errno = p.waitHoldingP(0)
		return n != 0 || errno != 0
	})
	switch {
	case err == nil:
		return n, errno
	case errors.Is(err, os.ErrDeadlineExceeded):
		return p.waitHoldingP(0)
	default:
		return p.waitInKernel(timeout, false)
	}
}
