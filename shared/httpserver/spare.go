//go:build !windows

package httpserver

import (
	"os"
	"sync"
	"sync/atomic"
	"syscall"
)

// spareDescriptorCount is how many file descriptors are kept in reserve.
const spareDescriptorCount = 4

// spareDescriptors holds open file descriptors that can be closed to make room when the process has run out.
// It is for AttachSocket, which turns a raw socket into a net.Conn and briefly needs a second descriptor to
// do so. AttachSocket cannot just wait for one, because all others may belong to requests that are themselves
// waiting for AttachSocket. The pool is safe for concurrent use.
var spareDescriptors spareDescriptorPool

type spareDescriptorPool struct {
	isFull atomic.Bool // avoids the lock in the common case
	mu     sync.Mutex
	fds    []int
}

// refill opens the missing spares, as far as there are free descriptors.
func (p *spareDescriptorPool) refill() {
	if p.isFull.Load() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.fds) < spareDescriptorCount {
		fd, err := syscall.Open(os.DevNull, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
		if err != nil {
			return
		}
		p.fds = append(p.fds, fd)
	}
	p.isFull.Store(true)
}

// retryWithSpares closes one spare at a time and calls open, until open no longer fails for lack of
// descriptors. It returns the last error, which is cause if there was no spare.
func (p *spareDescriptorPool) retryWithSpares(cause error, open func() error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for isOutOfDescriptors(cause) && len(p.fds) > 0 {
		last := len(p.fds) - 1
		_ = syscall.Close(p.fds[last])
		p.fds = p.fds[:last]
		p.isFull.Store(false)
		cause = open()
	}
	return cause
}
