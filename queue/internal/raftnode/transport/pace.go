package transport

import (
	"context"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// TicksPerTimeout is the number of Pacer ticks, and so of an idle leader's heartbeats, in an election
// timeout. With heartbeats a quarter of the timeout apart, the leader may stall for the other three quarters
// without causing an election. That is close to the Raft library's own margin: its heartbeats are up to a
// fifth of the timeout apart.
const TicksPerTimeout = 4

// Pacer aligns an idle leader's messages on common ticks to save CPU wake-ups. These messages are heartbeats,
// and repeats: requests that only resend an unchanged commit index. The library has two random timers for
// each follower, each of which would wake the process separately. The Pacer only delays messages and never
// responds on a follower's behalf. It is safe for concurrent use.
type Pacer struct {
	interval         time.Duration // time between two ticks
	heartbeatDelayed notify.Signal // a heartbeat is waiting for its tick

	mu            sync.Mutex    // guards the fields below
	pendingReads  int           // reads waiting for a leadership confirmation
	lastIndex     uint64        // index of the last entry passed to the log
	readerArrived chan struct{} // closed by BeginRead; nil if there are no waiters
	logChanged    chan struct{} // closed by NoteAppend; nil if there are no waiters
}

// TickInterval returns the time between two ticks, which is the heartbeat interval of an idle leader.
func (p *Pacer) TickInterval() time.Duration { return p.interval }

// DelayedMessages reports whether a heartbeat has been delayed since the last read began, and whether a
// repeat has been delayed since the last append. Tests use it to wait for an idle leader.
func (p *Pacer) DelayedMessages() (heartbeat, repeat bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.readerArrived != nil, p.logChanged != nil
}

// BeginRead lets heartbeats go out without delay until done is called. A linearizable read calls it, because
// it must wait until a majority has confirmed the leadership by responding.
func (p *Pacer) BeginRead() (done func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pendingReads++
	signalEvent(&p.readerArrived)
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.pendingReads--
	}
}

// NoteAppend records that entries up to index are about to be appended.
func (p *Pacer) NoteAppend(index uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastIndex = index
	signalEvent(&p.logChanged)
}

// delayHeartbeat waits for the first tick after confirmedAt, the send time of the last request that the
// follower acknowledged. If the leader is new or the follower has not responded lately, that tick has already
// passed, and the heartbeat is not delayed. A read (see BeginRead) also ends the wait.
func (p *Pacer) delayHeartbeat(ctx context.Context, confirmedAt time.Time) {
	tickAt := notify.NextAligned(confirmedAt, p.interval)
	if time.Until(tickAt) <= 0 {
		return
	}
	if readerArrived := p.eventChan(&p.readerArrived, func() bool { return p.pendingReads > 0 }); readerArrived != nil {
		p.heartbeatDelayed.Send()
		waitForTick(tickAt, readerArrived, ctx.Done())
	}
}

// TriggerHeartbeats calls trigger whenever a heartbeat is delayed, until ctx is done. trigger makes Raft
// queue the next heartbeat right after the delayed one, so that Raft's timer does not wake the leader between
// ticks. If trigger blocks on a stalled disk, Raft's timer takes over, and heartbeats still go out on the
// same ticks.
func (p *Pacer) TriggerHeartbeats(ctx context.Context, trigger func()) {
	for {
		select {
		case <-p.heartbeatDelayed:
			trigger()
		case <-ctx.Done():
			return
		}
	}
}

// delayRepeat blocks until the next tick, and reports whether the leader stayed idle until then. It returns
// false as soon as the log has an entry above index, or stop is closed.
func (p *Pacer) delayRepeat(stop <-chan struct{}, index uint64) bool {
	logChanged := p.eventChan(&p.logChanged, func() bool { return p.lastIndex > index })
	return logChanged != nil && waitForTick(notify.NextAligned(time.Now(), p.interval), logChanged, stop)
}

// eventChan returns a channel that is closed when event is next signaled, or nil if shouldSkipWait reports
// true. shouldSkipWait is called with mu held.
func (p *Pacer) eventChan(event *chan struct{}, shouldSkipWait func() bool) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if shouldSkipWait() {
		return nil
	}
	if *event == nil {
		*event = make(chan struct{})
	}
	return *event
}

// waitForTick reports whether the tick came before event or stop.
func waitForTick(tickAt time.Time, event, stop <-chan struct{}) bool {
	timer := time.NewTimer(time.Until(tickAt))
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-event:
	case <-stop:
	}
	return false
}

// signalEvent wakes everyone who waits on the channel. The caller holds the mutex that guards it.
func signalEvent(event *chan struct{}) {
	if *event != nil {
		close(*event)
		*event = nil
	}
}
