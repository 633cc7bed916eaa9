package decide

import (
	"cmp"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

// SharedActivity is what a function with a TCP port shares with its wake group in place of all its activity. Its
// connections are left out: members keep them open for as long as they run, as a worker does to its Redis, so the
// group would never sleep.
type SharedActivity struct {
	LastRequestAt time.Time // when its last HTTP request ended
	LastWakeAt    time.Time // the last wake that no other member can have caused
}

// WakeGroupID returns the function's wake group, whose Name is empty if it is in none.
func (f *Function) WakeGroupID() function.GroupID {
	return function.GroupID{Namespace: f.Namespace, Name: f.Spec.WakeGroup}
}

// shareNeeds merges the needs of functions into those that wake together with them: the members of their wake group,
// and the functions that wake with any other. Only a function's own need is shared, so none keeps itself awake.
func (ev *Evaluator) shareNeeds(functions []*Function) {
	var anyFunctionNeed wakeNeed
	groupNeeds := map[function.GroupID]wakeNeed{}
	for _, f := range functions {
		anyFunctionNeed.merge(f.Name, ev.needs[f.Name], "")
		if id := f.WakeGroupID(); id.Name != "" && !f.HasInvalidConfig {
			need := groupNeeds[id]
			need.merge(f.Name, ev.needForGroup(*f), "")
			groupNeeds[id] = need
		}
	}
	for _, f := range functions {
		if id := f.WakeGroupID(); id.Name != "" {
			ev.adoptNeed(f, groupNeeds[id], "a member of its wake group "+id.Name)
		}
		if f.Spec.ReplicasStartAsSoonAsOneFunctionRetrieveARequest {
			ev.adoptNeed(f, anyFunctionNeed, "any function")
		}
	}
	ev.finishGroupWakes(functions, groupNeeds)
}

// finishGroupWakes lets every member of a woken group start, and delays the idle timeouts of the others until it has.
// Otherwise, a Redis could be asleep again before its slow worker connects. The delay wakes no sleeping member.
func (ev *Evaluator) finishGroupWakes(functions []*Function, groupNeeds map[function.GroupID]wakeNeed) {
	starts := map[function.GroupID]wakeNeed{}
	for _, f := range functions {
		id := f.WakeGroupID()
		if id.Name == "" || f.Paused || f.isKeptStopped() || f.HasInvalidConfig || f.RanToCompletion {
			continue
		}
		wokenAt := groupNeeds[id].lastWokenByOthersAt
		startingUntil := ev.startingUntil(f, wokenAt)
		if ev.hasUnfinishedWake(f, wokenAt) {
			need := ev.needs[f.Name]
			need.cause = cmp.Or(need.cause, causeWoken)
			ev.needs[f.Name] = need
			startingUntil = ev.now
		}
		start := starts[id]
		start.merge(f.Name, wakeNeed{lastActivityAt: startingUntil}, "")
		starts[id] = start
	}
	for _, f := range functions {
		if start, ok := starts[f.WakeGroupID()]; ok {
			ev.adoptNeed(f, start, "")
		}
	}
}

// startingUntil returns when f became ready after its group was woken, or now if it is still starting. The result is
// zero if that is past its start timeout, so a member that keeps crashing cannot keep the others awake.
func (ev *Evaluator) startingUntil(f *Function, wokenAt time.Time) time.Time {
	until := f.ReadySince
	if f.DesiredReplicas > 0 && f.ReadyReplicas == 0 && len(f.ReadyFor) == 0 {
		until = ev.now
	}
	cutoff := until.Add(-f.effectiveStartTimeout())
	if wokenAt.Before(cutoff) || f.DiscoveredOrStartedAt.Before(cutoff) {
		return time.Time{}
	}
	return until
}

// adoptNeed merges shared into the need of f. sources describes the functions that shared comes from.
func (ev *Evaluator) adoptNeed(f *Function, shared wakeNeed, sources string) {
	if f.Paused || f.isKeptStopped() || shared.sourceFunction == f.Name {
		return
	}
	need := ev.needs[f.Name]
	need.merge(shared.sourceFunction, shared, "it wakes whenever "+sources+" is active, and "+shared.sourceFunction+" is")
	ev.needs[f.Name] = need
}

// needForGroup returns the part of f's own need that its wake group shares. Starting and becoming ready are left out,
// or a member that keeps crashing would keep the others awake.
func (ev *Evaluator) needForGroup(f Function) wakeNeed {
	f.DiscoveredOrStartedAt = time.Time{}
	f.ReadySince = time.Time{}
	if shared := f.SharedActivity; shared != nil {
		calls := f.OpenCalls
		f.OpenCalls = OpenCalls{
			InFlight:           max(0, calls.InFlight-calls.Connections),
			WaitingForReplica:  max(0, calls.WaitingForReplica-calls.Connections),
			AsyncAndEventCalls: calls.AsyncAndEventCalls,
		}
		f.LastKnownActivityAt = shared.LastRequestAt
		f.LastObservedActivityAt = shared.LastRequestAt
		f.LastWakeRequestAt = shared.LastWakeAt
	}
	return ev.ownNeed(&f)
}

// SharedWakes selects those wakes of a function with a TCP port that wake its group. The zero value is ready to use.
type SharedWakes struct{ lastSeenAt, lastSharedAt time.Time }

// Observe takes the time of the function's latest wake, and returns that of the latest one to share. peersRanUntil is
// when another member last had a replica. A wake before then may be that member reconnecting while it stops.
func (w *SharedWakes) Observe(wakeAt, peersRanUntil time.Time) time.Time {
	isRepetition := wakeAt.Before(w.lastSeenAt.Add(WakeTTL))
	if !isRepetition && wakeAt.After(peersRanUntil) {
		w.lastSharedAt = wakeAt
	}
	w.lastSeenAt = latestTime(w.lastSeenAt, wakeAt)
	return w.lastSharedAt
}
