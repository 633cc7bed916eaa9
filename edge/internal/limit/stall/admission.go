package stall

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
)

const (
	// maxTrials is how many connections may be on trial at once.
	maxTrials = 96
	// maxAdmissionWait is how long a connection waits for its trial before it is read without one.
	maxAdmissionWait = 30 * time.Second
	// burstDuration is how long a burst lasts after its last sign.
	burstDuration = 2 * time.Second
	// burstDials is how many new connections to replicas within burstDuration are such a sign.
	burstDials = 256
	// crowdSize is how many connections must be waiting before those with a refused stream are closed.
	crowdSize = 512
)

// admission paces idle connections during a burst. A call on a connection of its own takes up to 200 KiB by the time
// that it proves to be stalled, so thousands of them would take more than the budget before any counts. They wait in
// the kernel instead, until it is their turn for a trial.
//
// The signs of a burst are an eviction, a full intake, and many new connections to replicas.
type admission struct {
	slots           chan struct{} // a semaphore of maxTrials
	burst, evicting expiringFlag
	waitingCount    atomic.Int64

	mu            sync.Mutex // guards all below, and the lengths of the queues
	queues        map[quota.Caller]*peerQueue
	dialCount     int
	countingDials expiringFlag
}

// peerQueue lets one connection of an address wait for a slot at a time, so that addresses take turns.
type peerQueue struct {
	head   chan struct{} // a semaphore of 1
	length int
}

func newAdmission() *admission {
	return &admission{slots: make(chan struct{}, maxTrials), queues: map[quota.Caller]*peerQueue{}}
}

func (a *admission) recordEviction() {
	a.burst.setFor(burstDuration)
	a.evicting.setFor(burstDuration)
}

func (a *admission) recordDial() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.countingDials.isSet() {
		a.countingDials.setFor(burstDuration)
		a.dialCount = 0
	}
	a.dialCount++
	if a.dialCount >= burstDials {
		a.burst.setFor(burstDuration)
	}
}

// acquire takes a slot, or returns false after maxAdmissionWait.
func (a *admission) acquire(peer quota.Caller) bool {
	queue := a.resizeQueue(peer, 1)
	defer a.resizeQueue(peer, -1)
	timeout := time.After(maxAdmissionWait)
	select {
	case queue.head <- struct{}{}:
		defer func() { <-queue.head }()
	case <-timeout:
		return false
	}
	select {
	case a.slots <- struct{}{}:
		return true
	case <-timeout:
		return false
	}
}

func (a *admission) release() { <-a.slots }

func (a *admission) resizeQueue(peer quota.Caller, delta int) *peerQueue {
	a.mu.Lock()
	defer a.mu.Unlock()
	queue := a.queues[peer]
	if queue == nil {
		queue = &peerQueue{head: make(chan struct{}, 1)}
		a.queues[peer] = queue
	}
	a.waitingCount.Add(int64(delta))
	queue.length += delta
	if queue.length == 0 {
		delete(a.queues, peer)
	}
	return queue
}

// expiringFlag is a flag that clears itself. It is safe for concurrent use, and reads no clock while it is clear.
type expiringFlag struct{ until atomic.Pointer[time.Time] }

func (f *expiringFlag) setFor(d time.Duration) { f.until.Store(new(time.Now().Add(d))) }

func (f *expiringFlag) isSet() bool {
	until := f.until.Load()
	if until != nil && time.Until(*until) <= 0 {
		return !f.until.CompareAndSwap(until, nil)
	}
	return until != nil
}
