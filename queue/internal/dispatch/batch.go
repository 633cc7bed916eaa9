package dispatch

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// maxCommands is the most commands in a proposal: half of a log entry, to leave room for other
// commands.
const maxCommands = 512

// batch is one proposal of the assigner. The ends of attempts come first, so that the following
// grants may use the freed slots.
type batch struct {
	commands []raftcmd.Command // finishes, sessions, expired calls, abandoned uploads and grants, in this order
	finishes []*attempt
	sessions []*session
	overdue  []overdue
	drops    []*uploading
	grants   []*pending
}

// batch gathers the next proposal. A batch without commands means there is nothing to propose.
func (o *assigner) batch(now time.Time) batch {
	var b batch
	n := min(len(o.ended), maxCommands)
	for _, r := range o.ended[:n] {
		if o.attempts[r.ID] != r || r.finish == nil {
			continue // the attempt has ended in another way meanwhile
		}
		b.finishes = append(b.finishes, r)
		b.commands = append(b.commands, *r.finish)
	}
	o.ended = rest(o.ended, n)

	n = min(len(o.expired), maxCommands-len(b.commands))
	for _, s := range o.expired[:n] {
		b.sessions = append(b.sessions, s)
		b.commands = append(b.commands, raftcmd.EndSession{Session: s.ID, Expired: true})
	}
	o.expired = rest(o.expired, n)

	n = min(len(o.overdue), maxCommands-len(b.commands))
	for _, c := range o.overdue[:n] {
		b.overdue = append(b.overdue, c)
		b.commands = append(b.commands, raftcmd.Expire{ID: c.id, Error: expired})
	}
	o.overdue = rest(o.overdue, n)

	drops, commands := o.uploads.take(maxCommands - len(b.commands))
	b.drops, b.commands = drops, append(b.commands, commands...)

	n = min(len(o.orphanGrants), maxCommands-len(b.commands))
	b.grants = append(b.grants, o.orphanGrants[:n]...)
	o.orphanGrants = rest(o.orphanGrants, n)
	b.grants = append(b.grants, o.grants(now, maxCommands-len(b.commands)-n)...)
	for _, p := range b.grants {
		b.commands = append(b.commands, raftcmd.Grant{
			ID: p.id, Session: p.session.ID, Replica: p.replica, MaxAttempts: maxAttempts(p.spec),
		})
	}
	return b
}

// grants gives run slots to due calls. The functions take turns. Within a function the oldest call
// goes first, and gets the replica and the edge with the fewest calls.
func (o *assigner) grants(now time.Time, limit int) []*pending {
	if !o.synced {
		return nil
	}
	var granted []*pending
	looked := 0
	for looked < len(o.runnable) && len(granted) < limit {
		s := o.freeEdge()
		if s == nil {
			break
		}
		l := o.runnable[looked]
		looked++
		l.runnable = false
		call, ok := l.first()
		if !ok {
			continue
		}
		replica, ok := l.slot(now)
		if !ok {
			if at := l.passedOverUntil(now); !at.IsZero() {
				o.wakeAt(l, at)
			}
			continue // the queue is looked at again when a slot is free or the table changes
		}
		if holder := o.holder(l, replica); holder != nil {
			s = holder
		}
		l.due.Pop()
		l.take(replica)
		s.load++
		p := &pending{place: call, functionQueue: l, replica: replica, session: s, spec: l.Spec}
		o.pending[call.id] = p
		granted = append(granted, p)
		o.look(l)
	}
	o.runnable = rest(o.runnable, looked)
	return granted
}

// freeEdge returns the edge with spare capacity and the fewest grants, or nil if all edges are
// full.
func (o *assigner) freeEdge() *session {
	var best *session
	for i := range o.linked {
		s := o.linked[(i+o.turn)%len(o.linked)]
		if s.ending || s.link == nil || s.link.closed || s.load >= int(s.capacity) {
			continue
		}
		if best == nil || s.load < best.load {
			best = s
		}
	}
	o.turn++
	return best
}

// committed handles the results of a batch. The changes have been applied already.
func (o *assigner) committed(b batch, results []fsm.Result, now time.Time) {
	results = slices.Clip(results)
	for i, r := range b.finishes {
		o.finishRefused(r, results[i], now)
	}
	results = results[len(b.finishes):]
	for i, s := range b.sessions {
		if results[i].Code != fsm.OK {
			o.forgetSession(s, now)
		}
	}
	results = results[len(b.sessions):]
	// A call that did not expire is running, or has ended in another way. The age is checked again
	// if the call returns to waiting. An upload that was not dropped has moved on, or is gone.
	results = results[len(b.overdue)+len(b.drops):]
	for i, p := range b.grants {
		if results[i].Code != fsm.OK {
			o.takeBack(p, results[i].Code == fsm.Stale)
		}
	}
}

// finishRefused handles a finish that the state machine refused. Either the call has moved on in another way, and that
// change was applied. Or the call waits for its callback and cannot be released.
func (o *assigner) finishRefused(r *attempt, result fsm.Result, now time.Time) {
	if result.Code == fsm.OK || o.attempts[r.ID] != r || r.finish == nil {
		return
	}
	r.finish = nil
	if r.result && r.session != nil {
		r.session.send(acknowledge(r.ID, r.Fence, codeStale))
		r.result = false
	}
	if !r.slot {
		r.functionQueue.take(r.Replica)
		r.slot = true
	}
	o.setDeadline(r, now)
}

// failed handles a batch that was not committed, or whose outcome is unknown. Everything is
// proposed again. The state machine refuses what was committed after all.
func (o *assigner) failed(b batch) {
	for _, r := range b.finishes {
		if o.attempts[r.ID] == r && r.finish != nil {
			o.ended = append(o.ended, r)
		}
	}
	for _, s := range b.sessions {
		if o.sessions[s.ID] == s {
			o.expired = append(o.expired, s)
		}
	}
	o.overdue = append(o.overdue, b.overdue...)
	o.uploads.failed(b.drops)
	for _, p := range b.grants {
		o.takeBack(p, true)
	}
}

// takeBack frees the slot of a refused grant. again is true if the call still waits.
func (o *assigner) takeBack(p *pending, again bool) {
	if o.pending[p.id] != p {
		return
	}
	delete(o.pending, p.id)
	p.session.load--
	p.functionQueue.free(p.replica)
	if again {
		p.functionQueue.due.Push(p.place)
	}
	o.look(p.functionQueue)
}

// rest removes the first elements. The array is kept while still in use.
func rest[T any](s []T, taken int) []T {
	if taken == len(s) {
		return nil
	}
	clear(s[:taken])
	return s[taken:]
}
