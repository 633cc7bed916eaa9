package memnet

import (
	"sync"
	"time"
)

// monitor is a mutex with a condition variable whose waits can have a deadline.
type monitor struct {
	mu      sync.Mutex
	changed chan struct{} // closed at the next change; nil if nobody has waited since the last one
}

func (m *monitor) lock()   { m.mu.Lock() }
func (m *monitor) unlock() { m.mu.Unlock() }

func (m *monitor) unlockAndNotify() {
	if m.changed != nil {
		close(m.changed)
		m.changed = nil
	}
	m.mu.Unlock()
}

// wait releases the lock until the next change, or until the deadline if that is not zero.
func (m *monitor) wait(deadline time.Time) {
	if m.changed == nil {
		m.changed = make(chan struct{})
	}
	changed := m.changed
	m.mu.Unlock()
	defer m.mu.Lock()
	var expired <-chan time.Time
	if !deadline.IsZero() {
		expired = time.After(time.Until(deadline))
	}
	select {
	case <-changed:
	case <-expired:
	}
}

func hasPassed(deadline time.Time) bool { return !deadline.IsZero() && !time.Now().Before(deadline) }
