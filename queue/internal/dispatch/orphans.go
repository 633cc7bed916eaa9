package dispatch

import (
	"fmt"
	"time"

	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// maxBurials is the most calls that one round of housekeeping ends.
const maxOrphans = 2048

func (o *assigner) gone(l *functionQueue, now time.Time) bool {
	return o.synced && l.Spec == nil && !l.goneSince.IsZero() && now.Sub(l.goneSince) >= o.limits.OrphanDeadAge
}

// postponeOrphans restarts the absence of functions whose namespace is not watched, because they may still exist.
func (o *assigner) postponeOrphans(isUnwatched func(stored string) bool, now time.Time) {
	for name, l := range o.queues {
		if l.Spec == nil && isUnwatched(name) {
			l.goneSince = now
		}
	}
}

// orphans are due calls of functions that have been gone for long.
func (o *assigner) orphans(now time.Time) []place {
	var list []place
	for _, l := range o.queues {
		if !o.gone(l, now) {
			continue
		}
		list = append(list, l.due.Items()[:min(l.due.Len(), maxOrphans-len(list))]...)
		if len(list) == maxOrphans {
			break
		}
	}
	return list
}

// expireOrphans proposes a last attempt for each call, because only an attempt can end a call as
// dead. The attempt ends as soon as the grant is committed. Any live session can carry the attempt.
// Without a live session, the calls could not have been delivered either.
func (o *assigner) expireOrphans(old map[raftcmd.ID]bool, now time.Time) {
	var carrier *session
	for _, s := range o.sessions {
		if !s.ending {
			carrier = s
			break
		}
	}
	if carrier == nil {
		return
	}
	for _, l := range o.queues {
		if !o.gone(l, now) {
			continue
		}
		var kept []place
		for l.due.Len() > 0 {
			p := l.due.Pop()
			switch {
			case l.dropCancelled(p.seq):
			case !old[p.id]:
				kept = append(kept, p)
			default:
				b := &pending{place: p, functionQueue: l, session: carrier, orphan: true}
				l.take(b.replica)
				carrier.load++
				o.pending[p.id] = b
				o.orphanGrants = append(o.orphanGrants, b)
			}
		}
		for _, p := range kept {
			l.due.Push(p)
		}
	}
}

// end is the second half of expireOrphans. A function that has come back meanwhile gets the call
// after all.
func (o *assigner) end(r *attempt, l *functionQueue, now time.Time) {
	if r.session != nil {
		r.session.hold(r)
	}
	if l.Spec != nil {
		o.finish(r, released("function is back"), now)
		return
	}
	r.finish = &raftcmd.Finish{
		ID: r.ID, Fence: r.Fence, Outcome: raftcmd.OutcomeDead,
		Error: fmt.Sprintf("function has not been in the table for %s", o.limits.OrphanDeadAge),
	}
	o.ended = append(o.ended, r)
	o.freeSlot(r)
	if r.session != nil {
		o.freeLoad(r)
	}
}
