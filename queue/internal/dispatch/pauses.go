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

// pauseTracker tracks when operators paused functions, because paused time does not count towards a call's
// maximum age. The expiry stored with a call ignores pauses, so the leader adds the paused time to it before
// deciding that the call has expired.
//
// The state machine has no record type for pauses. It stores them as overrides, which otherwise hold replica
// counts set by operators. In such an override, the Function field is a special name that describes the
// pause; package hold parses it.
type pauseTracker struct {
	byOverrideName    map[string]hold.Pause
	byFunction        map[string][]hold.Pause // cache, sorted by start; nil if it must be rebuilt
	suspendedExpiries []callExpiry            // calls whose stored expiry has passed while their function is paused
}

// applyOverride records a changed override, and reports whether it represents a pause.
func (p *pauseTracker) applyOverride(override fsm.Override) bool {
	pause, ok := hold.ParsePause(override.Function, override.UntilUnixMs)
	if !ok {
		return false
	}
	if p.byOverrideName == nil {
		p.byOverrideName = map[string]hold.Pause{}
	}
	p.byOverrideName[override.Function] = pause
	p.byFunction = nil
	if override.Replicas < 0 { // the override was removed
		delete(p.byOverrideName, override.Function)
	}
	return true
}

// pausesOf returns the pauses of a function, sorted by start time. function is the name under which its calls
// are stored (see package naming).
func (p *pauseTracker) pausesOf(function string) []hold.Pause {
	if p.byFunction == nil {
		p.byFunction = map[string][]hold.Pause{}
		for _, pause := range p.byOverrideName {
			p.byFunction[pause.Subject] = append(p.byFunction[pause.Subject], pause)
			// Subject is the paused function as name.namespace. If only one namespace is watched, its calls
			// are stored under the bare name, so index the pause under that name too.
			if shortName, _, ok := strings.CutLast(pause.Subject, "."); ok {
				p.byFunction[shortName] = append(p.byFunction[shortName], pause)
			}
		}
		for _, pauses := range p.byFunction {
			slices.SortFunc(pauses, func(a, b hold.Pause) int { return cmp.Compare(a.Start, b.Start) })
		}
	}
	return p.byFunction[naming.WithDotSeparator(function)]
}

// extendExpiry returns a call's expiry, postponed by the time for which its function was paused. It returns 0
// if the call cannot expire at present: either it has no maximum age (expiresAtMs is 0), or a pause that
// began before the expiry has not ended yet.
func (p *pauseTracker) extendExpiry(function string, enqueuedAtMs, expiresAtMs int64) int64 {
	if expiresAtMs == 0 {
		return 0
	}
	// Only paused time after countedUntil is added. Any earlier paused time either precedes the call or was
	// added for an overlapping pause.
	countedUntil := enqueuedAtMs
	for _, pause := range p.pausesOf(function) {
		switch {
		case pause.Start > expiresAtMs:
			return expiresAtMs
		case pause.End == 0: // still paused
			return 0
		case pause.End > countedUntil:
			expiresAtMs += pause.End - max(pause.Start, countedUntil)
			countedUntil = pause.End
		}
	}
	return expiresAtMs
}

// onOverrideChanged handles a changed override. A change to a pause may let the calls in suspendedExpiries
// expire, so they return to the heap of expiries to be checked again.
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
