// Package drain takes replicas out of service before they are stopped (ADR 5). A replica that is chosen to
// stop is a victim. It is published as draining, and is stopped once every live edge reports no open calls on
// it. The package is pure: Step takes the current state and returns the next action.
package drain

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Version is the version of a record in the function table.
type Version struct{ Epoch, Seq uint64 }

// Before reports whether v is older than other.
func (v Version) Before(other Version) bool {
	return v.Epoch < other.Epoch || v.Epoch == other.Epoch && v.Seq < other.Seq
}

// Victim identifies one incarnation of a replica that was chosen to stop. Instance changes when a replica of
// the same name restarts.
type Victim struct{ Name, Instance string }

// Replica is a candidate victim: a replica that exists and is not already stopping.
type Replica struct {
	Victim
	// Routable is true if an edge may have sent it calls. A replica that never had an address needs no
	// draining.
	Routable bool
	// IsReady is true if it passes its readiness check.
	IsReady bool
	// OpenCalls is the number of calls that edges report on it. It is used only to choose victims.
	OpenCalls int
	// AwaitsCallbacks is true if it has accepted async calls with 202, and has yet to report their results.
	AwaitsCallbacks bool
	// IsBeingReplaced is true if a restart is replacing it, so that it is chosen first.
	IsBeingReplaced bool
	// MayBeWorking is true if it has not passed its idle check, so that it is chosen last.
	MayBeWorking bool
	// IdlePassedAt is when the idle check that it last passed began. It is zero if its latest check did not pass.
	IdlePassedAt time.Time
	// wasSpared is true if it was a victim earlier and was kept because its calls lasted too long.
	wasSpared bool
}

// Drain is the state of a drain in progress. A nil *Drain means there is none.
type Drain struct {
	Victims []Victim
	// PublishedVersion is the version of the record that marks all victims as draining, or zero until there is one.
	PublishedVersion Version
	StartedAt        time.Time
	// ChosenAt is when each victim was chosen.
	ChosenAt map[Victim]time.Time
	// Spared lists earlier victims that were kept because their calls lasted too long. Other replicas are
	// chosen first.
	Spared []Victim
	// RequestsEndedAt is when each victim was first seen without requests from before the drain.
	RequestsEndedAt map[Victim]time.Time
	// IdleSince is when each victim was first seen without open calls that the drain waits for.
	IdleSince map[Victim]time.Time
	// Stoppable lists the victims that may be stopped now, and RemainingReplicas is the replica count
	// afterwards. Both are valid when Step returns Stop.
	Stoppable         []Victim
	RemainingReplicas int
	// Closures has the victims whose connections the edges must close. It is published with them.
	Closures     map[Victim]Closure
	closingSince time.Time // when a victim last got CloseAll
	// KeepsSessions has the victims that still take the requests of their sessions. It is published with them.
	KeepsSessions map[Victim]bool
	// NestedCalls has the victims that still take nested calls. It is published with them.
	NestedCalls   map[Victim]wire.NestedCalls
	nestedEndedAt map[Victim]time.Time
	// ReleasesHeldCalls is true if those victims also take the other calls that have waited for a while.
	ReleasesHeldCalls bool
	// lastAdmissionAt is until when each victim took requests of its sessions, or calls of all functions.
	lastAdmissionAt map[Victim]time.Time
	// Cuts lists the work that this step has decided to end.
	Cuts    []Cut
	stopped []Victim // victims whose stop has been asked for
	// NextStepAt is when the passing of time alone may change the result of Step, or zero.
	NextStepAt time.Time
}

// Report is one edge's report on one victim.
type Report struct {
	Version      Version // of the record that the edge has applied
	OpenCalls    int
	Connections  int  // standing connections among OpenCalls
	Admitted     int  // requests among OpenCalls that were admitted during the drain
	ClosedSilent int  // connections that the edge has closed for CloseSilent
	HasReported  bool // false if the edge has not reported
}

// Input holds the inputs of one step.
type Input struct {
	Now               time.Time
	TargetReplicas    int // how many replicas were decided
	RequestedReplicas int // how many the orchestrator was asked for
	Replicas          []Replica
	// StopsByOrdinal is true if the orchestrator always stops the highest ordinals first, as for a StatefulSet.
	StopsByOrdinal bool
	// StopsUnreadyFirst is true if the orchestrator stops unready replicas before the victims, as for a Deployment.
	StopsUnreadyFirst bool
	// StopAllAtOnce is true if all victims must stop in one request, as when a function goes to sleep. Otherwise
	// each stops as soon as it is idle.
	StopAllAtOnce bool
	// NeedsIdleCheck is true if a victim may stop only after passing an idle check that began after its last call
	// ended. Limits do not apply to that wait.
	NeedsIdleCheck bool
	// AwaitsCallbacks is true if async calls that await their callback count as open calls on every victim.
	AwaitsCallbacks bool
	// HasUnansweredRequests is true if a request in progress has no response header yet.
	HasUnansweredRequests bool
	// HasSessions is true if the function has session affinity.
	HasSessions bool
	// ScaleDownBlocker is the reason why nothing may scale down now, or empty.
	ScaleDownBlocker string
	// Limits say how long to wait for open calls. They count from LimitsStartAt or, if that is zero, from when each
	// victim was chosen.
	Limits        Limits
	LimitsStartAt time.Time
	// MeanCallDuration is the mean duration of a call, or 0 if unknown.
	MeanCallDuration time.Duration
	LiveEdges        []string // names of the live edges
	// EdgeReport returns what an edge reports about a victim.
	EdgeReport func(edge string, victim Victim) Report
	// EdgesReadAt is when the last linearizable read of the live edges began, or zero.
	EdgesReadAt time.Time
}

// Action is what the caller has to do next.
type Action int

// Actions.
const (
	Wait           Action = iota
	Publish               // publish the victims as draining, and store the record's version in PublishedVersion
	RereadEdgeList        // reread the live edges: one that started after the last read may be calling a victim
	Stop                  // ask the orchestrator to stop the Stoppable victims
)

// Step advances a drain. It returns the new state (nil if there is no drain or it was cancelled), the next
// action, and a description of what the drain is waiting for.
func Step(d *Drain, in Input) (*Drain, Action, string) {
	if in.TargetReplicas >= in.RequestedReplicas {
		return nil, Wait, ""
	}
	if d == nil && in.ScaleDownBlocker != "" {
		return nil, Wait, in.ScaleDownBlocker
	}
	next := &Drain{
		StartedAt: in.Now, ChosenAt: map[Victim]time.Time{}, IdleSince: map[Victim]time.Time{},
		Closures: map[Victim]Closure{}, RequestsEndedAt: map[Victim]time.Time{},
		KeepsSessions: map[Victim]bool{}, lastAdmissionAt: map[Victim]time.Time{},
		NestedCalls: map[Victim]wire.NestedCalls{}, nestedEndedAt: map[Victim]time.Time{},
	}
	var earlierVictims []Victim // earlier victims that still exist
	if d != nil {
		next.StartedAt = d.StartedAt
		next.stopped = slices.Clone(d.stopped)
		earlierVictims = slices.DeleteFunc(slices.Clone(d.Victims), func(v Victim) bool {
			return findReplica(in.Replicas, v) == nil
		})
		next.Spared = d.updateSpared(earlierVictims, in)
	}
	replicas := slices.Clone(in.Replicas)
	for i := range replicas {
		replicas[i].wasSpared = slices.Contains(next.Spared, replicas[i].Victim)
	}
	next.Victims = ChooseVictims(replicas, earlierVictims, in.TargetReplicas, in.StopsByOrdinal,
		in.Now.Sub(next.StartedAt) >= reselectDelay)
	for _, victim := range next.Victims {
		next.ChosenAt[victim] = in.Now
		if slices.Contains(earlierVictims, victim) {
			next.ChosenAt[victim] = d.ChosenAt[victim]
		}
	}
	if d != nil && slices.Equal(next.Victims, earlierVictims) {
		next.PublishedVersion = d.PublishedVersion
	}
	next.updateSessions(cmp.Or(d, &Drain{}), in)
	next.updateNested(cmp.Or(d, &Drain{}), in)
	next.closeEarly(cmp.Or(d, &Drain{}), in)
	if next.PublishedVersion == (Version{}) && slices.ContainsFunc(next.Victims, func(v Victim) bool {
		return findReplica(in.Replicas, v).Routable
	}) {
		for _, victim := range next.Victims { // asks for a step at the limit, in case no edge reports
			_ = next.blockingWork(victim, in)
		}
		return next, Publish, "the function table to be published"
	}
	waitingFor, edgeListIsFresh := next.findStoppable(d, in)
	switch {
	case waitingFor != "" && (in.StopAllAtOnce || len(next.IdleSince) == 0):
		return next, Wait, waitingFor
	case in.ScaleDownBlocker != "":
		return next, Wait, in.ScaleDownBlocker
	case !edgeListIsFresh && len(next.Stoppable) == 0:
		return next, RereadEdgeList, "an updated list of edges"
	case next.RemainingReplicas < in.RequestedReplicas && (len(next.Stoppable) > 0 || waitingFor == ""):
		if blocker := next.wrongReplicaBlocker(in); blocker != "" {
			return next, Wait, blocker
		}
		if next.closeBeforeStop(in) {
			return next, Wait, "the edges to close the standing connections"
		}
		next.recordStop(in)
		return next, Stop, waitingFor
	}
	return next, Wait, waitingFor
}

// updateSpared returns d.Spared plus the chosen victims that have been busy for much longer than a typical
// call, since another replica is likely to drain sooner. Each replica is spared only once, so a drain still
// ends if all of them have long calls.
func (d *Drain) updateSpared(earlierVictims []Victim, in Input) []Victim {
	spared := slices.Clone(d.Spared)
	for _, victim := range earlierVictims {
		elapsed := in.Now.Sub(d.ChosenAt[victim])
		if in.MeanCallDuration > 0 && elapsed >= max(reselectDelay, 3*in.MeanCallDuration) &&
			findReplica(in.Replicas, victim).OpenCalls > 0 &&
			!slices.Contains(spared, victim) {
			spared = append(spared, victim)
		}
	}
	return spared
}

// findStoppable sets d.Stoppable, d.IdleSince and d.RemainingReplicas, given the drain's previous state.
// waitingFor describes what the first busy victim is waiting for. edgeListIsFresh is false if the live edges
// must be reread before some victim may stop.
func (d *Drain) findStoppable(previous *Drain, in Input) (waitingFor string, edgeListIsFresh bool) {
	edgeListIsFresh = len(d.Victims) > 0 || !in.EdgesReadAt.Before(d.StartedAt)
	sorted := slices.Clone(d.Victims)
	if in.StopsByOrdinal {
		slices.SortFunc(sorted, ByOrdinalDescending)
	}
	for _, victim := range sorted {
		if findReplica(in.Replicas, victim).Routable {
			if blocker := d.blockingWork(victim, in); blocker != "" {
				waitingFor = cmp.Or(waitingFor, blocker)
				continue
			}
		}
		idleSince := in.Now
		if previous != nil && !previous.IdleSince[victim].IsZero() {
			idleSince = previous.IdleSince[victim]
		}
		d.IdleSince[victim] = idleSince
		switch {
		case in.NeedsIdleCheck && findReplica(in.Replicas, victim).IdlePassedAt.Before(idleSince):
			waitingFor = cmp.Or(waitingFor, victim.Name+" to pass its idle check")
		case waitingFor != "" && in.StopsByOrdinal: // the orchestrator would stop the busy replica first
		case in.EdgesReadAt.Before(idleSince):
			edgeListIsFresh = false
		default:
			d.Stoppable = append(d.Stoppable, victim)
		}
	}
	if in.StopAllAtOnce && len(d.Stoppable) < len(d.Victims) {
		d.Stoppable = nil
	}
	d.RemainingReplicas = in.TargetReplicas + len(d.Victims) - len(d.Stoppable)
	return waitingFor, edgeListIsFresh
}

// CheckDueAt returns the time before which an idle check of the victim says nothing, because its work has changed.
func (d *Drain) CheckDueAt(victim Victim) time.Time {
	if d.IdleSince[victim].After(d.RequestsEndedAt[victim]) {
		return d.IdleSince[victim]
	}
	return d.RequestsEndedAt[victim]
}

// WithoutStoppable returns the drain without its Stoppable victims, or nil if none is left.
func (d *Drain) WithoutStoppable() *Drain {
	remainder := *d
	remainder.Victims = slices.DeleteFunc(slices.Clone(d.Victims), func(v Victim) bool {
		return slices.Contains(d.Stoppable, v)
	})
	remainder.Stoppable = nil
	if len(remainder.Victims) == 0 {
		return nil
	}
	return &remainder
}

func findReplica(replicas []Replica, v Victim) *Replica {
	if i := slices.IndexFunc(replicas, func(r Replica) bool { return r.Victim == v }); i >= 0 {
		return &replicas[i]
	}
	return nil
}

// reselectDelay is how long a victim may stay busy before a replica with no calls, or only short ones, may
// take its place.
const reselectDelay = 5 * time.Second

// ChooseVictims picks replicas to stop so that targetReplicas remain. It prefers replicas that a restart is
// replacing, then earlier victims, then idle replicas, then those with the fewest calls, then the highest
// ordinal. If mayReselect is set, idle replicas come before busy earlier victims, and spared replicas come
// last. Replicas that have not passed their idle check come after all others. If byOrdinalOnly is set,
// only the ordinal matters.
func ChooseVictims(
	replicas []Replica, earlierVictims []Victim, targetReplicas int, byOrdinalOnly, mayReselect bool,
) []Victim {
	victimCount := len(replicas) - max(targetReplicas, 0)
	if victimCount <= 0 {
		return nil
	}
	sorted := slices.Clone(replicas)
	slices.SortFunc(sorted, func(a, b Replica) int {
		if byOrdinalOnly {
			return ByOrdinalDescending(a.Victim, b.Victim)
		}
		chosenA, chosenB := slices.Contains(earlierVictims, a.Victim), slices.Contains(earlierVictims, b.Victim)
		return cmp.Or(
			trueFirst(a.IsBeingReplaced, b.IsBeingReplaced),
			trueFirst(!a.MayBeWorking, !b.MayBeWorking),
			trueFirst(chosenA && (!mayReselect || a.OpenCalls == 0), chosenB && (!mayReselect || b.OpenCalls == 0)),
			trueFirst(!a.Routable, !b.Routable),
			trueFirst(a.OpenCalls == 0, b.OpenCalls == 0),
			trueFirst(!a.wasSpared, !b.wasSpared),
			trueFirst(chosenA, chosenB),
			cmp.Compare(a.OpenCalls, b.OpenCalls),
			ByOrdinalDescending(a.Victim, b.Victim),
		)
	})
	victims := make([]Victim, 0, victimCount)
	for _, replica := range sorted[:victimCount] {
		victims = append(victims, replica.Victim)
	}
	slices.SortFunc(victims, func(a, b Victim) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Instance, b.Instance))
	})
	return victims
}

// ByOrdinalDescending orders replicas as a StatefulSet stops them.
func ByOrdinalDescending(a, b Victim) int {
	return cmp.Or(-cmp.Compare(ordinal(a.Name), ordinal(b.Name)), -cmp.Compare(a.Name, b.Name),
		cmp.Compare(a.Instance, b.Instance))
}

func trueFirst(a, b bool) int {
	switch {
	case a && !b:
		return -1
	case b && !a:
		return 1
	}
	return 0
}

// ordinal returns the number at the end of a replica's name, or -1 if there is none.
func ordinal(name string) int {
	n, err := strconv.Atoi(name[strings.LastIndexByte(name, '-')+1:])
	if err != nil {
		return -1
	}
	return n
}
