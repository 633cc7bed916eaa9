//go:build !windows

package serve

import (
	"os"
	"sync"
	"sync/atomic"
	"syscall"
)

// spareDescriptors is how many descriptors are kept open for Attach.
const spareDescriptors = 4

// spares holds descriptors that Attach can close when there is no other. Attach needs a second descriptor for a moment,
// and all others may belong to requests that wait for it. Safe for concurrent use.
var spares sparePool

type sparePool struct {
	full atomic.Bool // avoids the lock in the common case
	mu   sync.Mutex
	fds  []int
}

// refill opens the missing spares, as far as there are free descriptors.
func (p *sparePool) refill() {
	if p.full.Load() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.fds) < spareDescriptors {
		fd, err := syscall.Open(os.DevNull, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
		if err != nil {
			return
		}
		p.fds = append(p.fds, fd)
	}
	p.full.Store(true)
}

// retryWithSpares closes one spare at a time and calls open, until open no longer fails for lack of
// descriptors. It returns the last error, which is cause if there was no spare.
func (p *sparePool) retryWithSpares(cause error, open func() error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for isOutOfDescriptors(cause) && len(p.fds) > 0 {
		last := len(p.fds) - 1
		_ = syscall.Close(p.fds[last])
		p.fds = p.fds[:last]
		p.full.Store(false)
		cause = open()
	}
	return cause
}
