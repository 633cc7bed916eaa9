package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// overdue is a call and the end of its maximum age, in UTC milliseconds.
type overdue struct {
	at int64
	id raftcmd.ID

	// What is needed to extend the age by the pauses of the function.
	function               string
	enqueued, storedExpiry int64
}

// age tracks a call with a maximum age. When the age ends, a waiting call expires. The state
// machine refuses to expire a running call, so such a call is checked again when it returns to
// waiting.
func (o *assigner) age(c fsm.Call, now time.Time) {
	if c.ExpireUnixMs == 0 {
		return
	}
	if c.FinishedUnixMs != 0 {
		delete(o.aging, c.ID)
		if o.ages.Len() > 2*len(o.aging)+1024 { // because most calls end long before their age does
			o.compactAges()
		}
		return
	}
	waits := c.State == fsm.Queued || c.State == fsm.Waiting
	if _, known := o.aging[c.ID]; known && !(waits && c.ExpireUnixMs < now.UnixMilli()) {
		return
	}
	o.aging[c.ID] = struct{}{}
	o.ages.Push(overdue{at: c.ExpireUnixMs, id: c.ID, function: c.Function, enqueued: c.EnqueuedUnixMs, storedExpiry: c.ExpireUnixMs})
	o.setAgesAt(now)
}

func (o *assigner) compactAges() {
	for _, a := range o.ages.Take() {
		if o.isAging(a.id) {
			o.ages.Push(a)
		}
	}
}

// tickAges adds calls whose age has ended to the next proposal.
func (o *assigner) tickAges(now time.Time) {
	nowMs := now.UnixMilli()
	for o.ages.Len() > 0 && o.ages.Top().at < nowMs {
		a := o.ages.Pop()
		if !o.isAging(a.id) {
			continue
		}
		switch expiry := o.pauses.extend(a.function, a.enqueued, a.storedExpiry); {
		case expiry == 0:
			o.pauses.frozen = append(o.pauses.frozen, a)
		case expiry >= nowMs:
			a.at = expiry
			o.ages.Push(a)
		default:
			o.overdue = append(o.overdue, a)
		}
	}
	o.setAgesAt(now)
}

func (o *assigner) isAging(id raftcmd.ID) bool {
	_, ok := o.aging[id]
	return ok
}

// setAgesAt records on the monotonic clock when the next maximum age ends.
func (o *assigner) setAgesAt(now time.Time) {
	if o.ages.Len() > 0 {
		o.agesAt = now.Add(time.Duration(o.ages.Top().at+1-now.UnixMilli()) * time.Millisecond)
	}
}
