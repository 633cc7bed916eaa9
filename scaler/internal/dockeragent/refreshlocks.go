package dockeragent

import "sync"

// refreshLocks holds the refreshLock of each container. It is safe for concurrent use.
type refreshLocks struct {
	mu          sync.Mutex              // guards byContainer
	byContainer map[string]*refreshLock // by container ID
}

// refreshLock serializes the inspections of one container, so that an old response never overwrites a newer
// one.
type refreshLock struct {
	mu        sync.Mutex // held while inspecting the container and applying the result
	hasWaiter bool       // another refresh is already waiting for mu; guarded by refreshLocks.mu
}

func newRefreshLocks() *refreshLocks {
	return &refreshLocks{byContainer: map[string]*refreshLock{}}
}

// addWaiter notes that a refresh of a container is about to call acquire. It returns false if one is already waiting,
// which has not begun its inspection yet and so makes another unnecessary.
func (l *refreshLocks) addWaiter(id string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	lock := l.lockFor(id)
	if lock.hasWaiter {
		return false
	}
	lock.hasWaiter = true
	return true
}

// acquire waits until no other refresh of a container is in progress.
func (l *refreshLocks) acquire(id string) (release func()) {
	l.mu.Lock()
	lock := l.lockFor(id)
	l.mu.Unlock()
	lock.mu.Lock()
	l.mu.Lock()
	lock.hasWaiter = false
	l.mu.Unlock()
	return lock.mu.Unlock
}

// forget drops the lock of a container that the agent does not follow.
func (l *refreshLocks) forget(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.byContainer, id)
}

// lockFor returns a container's refreshLock, creating it if necessary. The caller holds l.mu.
func (l *refreshLocks) lockFor(id string) *refreshLock {
	lock := l.byContainer[id]
	if lock == nil {
		lock = &refreshLock{}
		l.byContainer[id] = lock
	}
	return lock
}
