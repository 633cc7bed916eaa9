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

// pauseTracker tracks when operators paused functions, because that time does not count towards a call's
// maximum age. Pauses are stored as overrides (see package hold). The stored expiry of a call never changes;
// the leader extends it before it decides that the call has expired.
type pauseTracker struct {
	byOverride        map[string]hold.Pause
	byFunction        map[string][]hold.Pause // cache, sorted by start; nil if it must be rebuilt
	suspendedExpiries []callExpiry            // calls whose stored expiry has passed while their function is paused
}

// applyOverride records a changed override, and reports whether it represents a pause.
func (p *pauseTracker) applyOverride(a fsm.Override) bool {
	pause, ok := hold.ParsePause(a.Function, a.UntilUnixMs)
	if !ok {
		return false
	}
	if p.byOverride == nil {
		p.byOverride = map[string]hold.Pause{}
	}
	p.byOverride[a.Function], p.byFunction = pause, nil
	if a.Replicas < 0 {
		delete(p.byOverride, a.Function)
	}
	return true
}

func (p *pauseTracker) pausesOf(function string) []hold.Pause {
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

// extendExpiry returns a call's expiry, moved by the time for which its function was paused. It returns 0 if the call
// has no maximum age, or if its function was paused before it expired and still is.
func (p *pauseTracker) extendExpiry(function string, enqueued, expiry int64) int64 {
	if expiry == 0 {
		return 0
	}
	countedUntil := enqueued
	for _, pause := range p.pausesOf(function) {
		switch {
		case pause.Start > expiry:
			return expiry
		case pause.End == 0:
			return 0
		case pause.End > countedUntil:
			expiry += pause.End - max(pause.Start, countedUntil)
			countedUntil = pause.End
		}
	}
	return expiry
}

// onOverrideChanged handles a changed override. If it is a pause, the suspended expiries are checked again.
func (a *assigner) onOverrideChanged(override fsm.Override, now time.Time) {
	if !a.pauses.applyOverride(override) {
		return
	}
	for _, call := range a.pauses.suspendedExpiries {
		if a.isExpiryTracked(call.id) {
			a.callExpiries.Push(call)
		}
	}
	a.pauses.suspendedExpiries = nil
	a.updateNextCallExpiry(now)
}
