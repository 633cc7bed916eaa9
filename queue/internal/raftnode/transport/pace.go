package transport

import (
	"context"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
)

// TicksPerTimeout is the number of ticks in an election timeout. With four, followers and the leader's lease
// tolerate a stall of three quarters of the timeout, compared with four fifths under the library's own
// timing.
const TicksPerTimeout = 4

// Pacer aligns an idle leader's messages on common ticks to save CPU wake-ups. The library has
// two random timers for each follower, each of which would wake the process separately. Messages are only
// delayed; responses always come from the follower. It is safe for concurrent use.
type Pacer struct {
	interval      time.Duration // between two ticks
	heartbeatHeld notify.Signal // a heartbeat is waiting for its tick

	mu            sync.Mutex    // guards the fields below
	readers       int           // reads waiting for a leadership confirmation
	transfers     int           // leadership transfers in progress
	lastIndex     uint64        // index of the last entry passed to the log
	readerArrived chan struct{} // closed by BeginRead; nil if there are no waiters
	logChanged    chan struct{} // closed by NoteAppend and BeginTransfer; nil if there are no waiters
}

// Interval returns the time between two ticks, which is the heartbeat interval of an idle leader.
func (p *Pacer) Interval() time.Duration { return p.interval }

// Held reports whether a heartbeat has been held since the last read began, and whether a repeat has been held
// since the last append or transfer. Tests use it to wait for an idle leader.
func (p *Pacer) Held() (heartbeat, repeat bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.readerArrived != nil, p.logChanged != nil
}

// BeginRead lets heartbeats go out without delay until done is called.
func (p *Pacer) BeginRead() (done func()) { return p.addWaiter(&p.readers, &p.readerArrived) }

// BeginTransfer keeps holdRepeat from blocking until done is called.
func (p *Pacer) BeginTransfer() (done func()) { return p.addWaiter(&p.transfers, &p.logChanged) }

// addWaiter increments a counter until done is called, and releases the messages that are waiting for event.
func (p *Pacer) addWaiter(waiting *int, event *chan struct{}) (done func()) {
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

// NoteAppend records that entries up to index are about to be appended.
func (p *Pacer) NoteAppend(index uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastIndex = index
	signalEvent(&p.logChanged)
}

// holdHeartbeat waits for the first tick after confirmed, the send time of the last acknowledged request.
// Heartbeats from a new leader, or to a follower that is late, are therefore not delayed.
func (p *Pacer) holdHeartbeat(ctx context.Context, confirmed time.Time) {
	tick := notify.Next(confirmed, p.interval)
	if time.Until(tick) <= 0 {
		return
	}
	if reader := p.eventChan(&p.readerArrived, func() bool { return p.readers > 0 }); reader != nil {
		p.heartbeatHeld.Send()
		waitForTick(tick, reader, ctx.Done())
	}
}

// TriggerHeartbeats calls trigger whenever a heartbeat is held, until ctx is done. trigger makes Raft queue
// the next heartbeat right after the held one, so that Raft's timer does not wake the leader between ticks.
// If trigger blocks on a stalled disk, Raft's timer takes over, and heartbeats still go out on the same
// ticks.
func (p *Pacer) TriggerHeartbeats(ctx context.Context, trigger func()) {
	for {
		select {
		case <-p.heartbeatHeld:
			trigger()
		case <-ctx.Done():
			return
		}
	}
}

// holdRepeat waits for the next tick and returns true. It returns false as soon as the log has an entry above
// index, a leadership transfer begins, or stop is closed.
func (p *Pacer) holdRepeat(stop <-chan struct{}, index uint64) bool {
	entry := p.eventChan(&p.logChanged, func() bool { return p.lastIndex > index || p.transfers > 0 })
	return entry != nil && waitForTick(notify.Next(time.Now(), p.interval), entry, stop)
}

// eventChan returns the channel for an event, or nil if happened reports true. happened is called with mu
// held.
func (p *Pacer) eventChan(event *chan struct{}, happened func() bool) <-chan struct{} {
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

// waitForTick reports whether the tick came before event or stop.
func waitForTick(tick time.Time, event, stop <-chan struct{}) bool {
	timer := time.NewTimer(time.Until(tick))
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
