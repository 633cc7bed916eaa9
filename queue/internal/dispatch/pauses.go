package dispatch

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/naming"
	"github.com/slimfaas/slimfaas/shared/hold"
)

// pauses tracks when functions were paused, because that time does not count towards a call's maximum age.
// The stored expiry of a call never changes; the leader extends it before it decides that the call has expired.
type pauses struct {
	byOverride map[string]hold.Pause
	byFunction map[string][]hold.Pause // sorted by start; nil: to be rebuilt
	frozen     []overdue               // calls whose stored expiry has passed while their function is paused
}

// update follows a change of an override, and reports whether it concerns a pause.
func (p *pauses) update(o fsm.Override) bool {
	pause, ok := hold.ParsePause(o.Function, o.UntilUnixMs)
	if !ok {
		return false
	}
	if p.byOverride == nil {
		p.byOverride = map[string]hold.Pause{}
	}
	p.byOverride[o.Function], p.byFunction = pause, nil
	if o.Replicas < 0 {
		delete(p.byOverride, o.Function)
	}
	return true
}

func (p *pauses) of(function string) []hold.Pause {
	if p.byFunction == nil {
		p.byFunction = map[string][]hold.Pause{}
		for _, pause := range p.byOverride {
			p.byFunction[pause.Subject] = append(p.byFunction[pause.Subject], pause)
			// With a single watched namespace, calls are stored under the name without it.
			if dot := strings.LastIndexByte(pause.Subject, '.'); dot >= 0 {
				p.byFunction[pause.Subject[:dot]] = append(p.byFunction[pause.Subject[:dot]], pause)
			}
		}
		for _, list := range p.byFunction {
			slices.SortFunc(list, func(a, b hold.Pause) int { return cmp.Compare(a.Start, b.Start) })
		}
	}
	return p.byFunction[naming.Qualified(function)]
}

// extend returns a call's expiry, moved by the time for which its function was paused. It returns 0 if the call
// has no maximum age, or if its function was paused before it expired and still is.
func (p *pauses) extend(function string, enqueued, expiry int64) int64 {
	if expiry == 0 {
		return 0
	}
	counted := enqueued
	for _, pause := range p.of(function) {
		switch {
		case pause.Start > expiry:
			return expiry
		case pause.End == 0:
			return 0
		case pause.End > counted:
			expiry += pause.End - max(pause.Start, counted)
			counted = pause.End
		}
	}
	return expiry
}

// changeOverride follows a change of an override. After a pause has changed, the frozen calls are checked again.
func (o *assigner) changeOverride(override fsm.Override, now time.Time) {
	if !o.pauses.update(override) {
		return
	}
	for _, call := range o.pauses.frozen {
		if o.isAging(call.id) {
			o.ages.Push(call)
		}
	}
	o.pauses.frozen = nil
	o.setAgesAt(now)
}
