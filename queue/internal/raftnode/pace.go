package raftnode

import (
	"context"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
)

// beatsPerTimeout is how many beats an election timeout has. Followers and the leader's lease then bear a stall of
// three quarters of the timeout. With the library's longest pause between two heartbeats, they bear four fifths.
const beatsPerTimeout = 4

// pacer lets the messages of an idle leader wait for common beats. The library has two random timers for each
// follower, and each timer would wake the leader alone. A message is only delayed: the follower itself answers.
// Safe for concurrent use.
type pacer struct {
	every time.Duration // from one beat to the next
	held  notify.Signal // a heartbeat waits for its beat

	mu      sync.Mutex    // guards the fields below
	readers int           // who wait for heartbeats now
	awake   int           // counts the hand-overs under way
	newest  uint64        // index of the last entry that was given to the log
	read    chan struct{} // closed when a reader comes; nil: nobody waits
	logged  chan struct{} // closed with the next entry, and by keepAwake; nil: nobody waits
}

// hurry lets heartbeats go without a wait, until done is called.
func (p *pacer) hurry() (done func()) { return p.waitAmong(&p.readers, &p.read) }

// keepAwake lets no repeat rest, until done is called.
func (p *pacer) keepAwake() (done func()) { return p.waitAmong(&p.awake, &p.logged) }

// waitAmong raises a count of waiters until done is called. The messages that are held for the event go at once.
func (p *pacer) waitAmong(waiting *int, event *chan struct{}) (done func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	*waiting++
	release(event)
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		*waiting--
	}
}

// logging notes that the log gets entries up to this index.
func (p *pacer) logging(index uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.newest = index
	release(&p.logged)
}

// holdHeartbeat waits for the first beat after confirmed, which is when the newest answered message was sent. So a
// new leader does not wait, and neither does a heartbeat to a follower that is late.
func (p *pacer) holdHeartbeat(life context.Context, confirmed time.Time) {
	beat := notify.Next(confirmed, p.every)
	if time.Until(beat) <= 0 {
		return
	}
	if reader := p.unless(&p.read, func() bool { return p.readers > 0 }); reader != nil {
		p.held.Send()
		waitForBeat(beat, reader, life.Done())
	}
}

// orderHeartbeats calls order whenever a heartbeat is held, until life ends. order makes Raft bring the next heartbeat
// right after the held one, so that Raft's timer does not wake the leader between two beats. order may hang with the
// disk. Then Raft's timer brings the heartbeats, at the same beats.
func (p *pacer) orderHeartbeats(life context.Context, order func()) {
	for {
		select {
		case <-p.held:
			order()
		case <-life.Done():
			return
		}
	}
}

// holdRepeat waits for the next beat. holdRepeat returns false as soon as the log has an entry above index, a
// hand-over begins, or stop is closed.
func (p *pacer) holdRepeat(stop <-chan struct{}, index uint64) bool {
	entry := p.unless(&p.logged, func() bool { return p.newest > index || p.awake > 0 })
	return entry != nil && waitForBeat(notify.Next(time.Now(), p.every), entry, stop)
}

// unless returns the channel of an event, or nil if the event has happened. happened is called under the lock.
func (p *pacer) unless(event *chan struct{}, happened func() bool) <-chan struct{} {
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

// waitForBeat says whether the beat came first.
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

func release(event *chan struct{}) {
	if *event != nil {
		close(*event)
		*event = nil
	}
}
