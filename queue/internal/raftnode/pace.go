package raftnode

import (
	"context"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
)

// beatsPerTimeout is the number of beats in an election timeout. With four, followers and the leader's lease
// tolerate a stall of three quarters of the timeout, compared with four fifths under the library's own
// timing.
const beatsPerTimeout = 4

// pacer aligns an idle leader's messages on common ticks, called beats, to save CPU wake-ups. The library has
// two random timers for each follower, each of which would wake the process separately. Messages are only
// delayed; responses always come from the follower. It is safe for concurrent use.
type pacer struct {
	interval      time.Duration // between two beats
	heartbeatHeld notify.Signal // a heartbeat is waiting for its beat

	mu            sync.Mutex    // guards the fields below
	readers       int           // reads waiting for a leadership confirmation
	transfers     int           // leadership transfers in progress
	lastIndex     uint64        // index of the last entry passed to the log
	readerArrived chan struct{} // closed by beginRead; nil if there are no waiters
	logChanged    chan struct{} // closed by noteAppend and beginTransfer; nil if there are no waiters
}

// beginRead lets heartbeats go out without delay until done is called.
func (p *pacer) beginRead() (done func()) { return p.addWaiter(&p.readers, &p.readerArrived) }

// beginTransfer keeps holdRepeat from blocking until done is called.
func (p *pacer) beginTransfer() (done func()) { return p.addWaiter(&p.transfers, &p.logChanged) }

// addWaiter increments a counter until done is called, and releases the messages that are waiting for event.
func (p *pacer) addWaiter(waiting *int, event *chan struct{}) (done func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	*waiting++
	signalEvent(event)
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		*waiting--
	}
}

// noteAppend records that entries up to index are about to be appended.
func (p *pacer) noteAppend(index uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastIndex = index
	signalEvent(&p.logChanged)
}

// holdHeartbeat waits for the first beat after confirmed, the send time of the last acknowledged request.
// Heartbeats from a new leader, or to a follower that is late, are therefore not delayed.
func (p *pacer) holdHeartbeat(ctx context.Context, confirmed time.Time) {
	beat := notify.Next(confirmed, p.interval)
	if time.Until(beat) <= 0 {
		return
	}
	if reader := p.eventChan(&p.readerArrived, func() bool { return p.readers > 0 }); reader != nil {
		p.heartbeatHeld.Send()
		waitForBeat(beat, reader, ctx.Done())
	}
}

// triggerHeartbeats calls trigger whenever a heartbeat is held, until ctx is done. trigger makes Raft queue
// the next heartbeat right after the held one, so that Raft's timer does not wake the leader between beats.
// If trigger blocks on a stalled disk, Raft's timer takes over, and heartbeats still go out on the same
// beats.
func (p *pacer) triggerHeartbeats(ctx context.Context, trigger func()) {
	for {
		select {
		case <-p.heartbeatHeld:
			trigger()
		case <-ctx.Done():
			return
		}
	}
}

// holdRepeat waits for the next beat and returns true. It returns false as soon as the log has an entry above
// index, a leadership transfer begins, or stop is closed.
func (p *pacer) holdRepeat(stop <-chan struct{}, index uint64) bool {
	entry := p.eventChan(&p.logChanged, func() bool { return p.lastIndex > index || p.transfers > 0 })
	return entry != nil && waitForBeat(notify.Next(time.Now(), p.interval), entry, stop)
}

// eventChan returns the channel for an event, or nil if happened reports true. happened is called with mu
// held.
func (p *pacer) eventChan(event *chan struct{}, happened func() bool) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if happened() {
		return nil
	}
	if *event == nil {
		*event = make(chan struct{})
	}
	return *event
}

// waitForBeat reports whether the beat came before event or stop.
func waitForBeat(beat time.Time, event, stop <-chan struct{}) bool {
	timer := time.NewTimer(time.Until(beat))
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-event:
	case <-stop:
	}
	return false
}

func signalEvent(event *chan struct{}) {
	if *event != nil {
		close(*event)
		*event = nil
	}
}
