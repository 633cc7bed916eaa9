// Package drain takes replicas out of service before they are stopped (ADR 5). A replica that is chosen to
// stop is a victim. It is published as draining, and is stopped once every live edge reports no open calls on
// it. The package is pure: Step takes the current state and returns the next action.
//
// Edges report requests and standing connections apart. Edges return the async attempts that were assigned to a
// victim, and those are not counted. They leave the connections of a replica that the orchestrator stops by itself,
// because the application may use its grace period to end them properly.
//
// No drain outlives its scaler: a new leader publishes every replica again, reads restarts and --timeout from the
// previous function table, and drains again for them. For --watch, the supervisor drains by itself, because a developer
// is waiting and the restart must work without a scaler.
//
// A ready victim of a scale-in, a restart or a sleep keeps getting events until nothing else delays its stop. Then its
// standing connections close and its events end, and the deliveries that have begun get a time limit of their own.
// A pause, a group switch and --watch end events at once. With SlimFaas/EventsWake, an event cancels a sleep, and waits
// for a restart that has ended events.
//
// During a restart, a pause or a group switch, a function's calls to itself are let through, directly or by way of
// other functions, so that its open requests can finish. A call that comes back through a program that is not a
// function can be held for a quarter of HttpTimeout, and gets 503 during a pause.
package drain

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Version is the version of a record in the function table.
type Version struct{ Epoch, Seq uint64 }

// Before reports whether v is older than other.
func (v Version) Before(other Version) bool {
	return v.Epoch < other.Epoch || (v.Epoch == other.Epoch && v.Seq < other.Seq)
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
	// MayBeWorking is true if it has not passed its idle check, so that others are preferred.
	MayBeWorking bool
	// IdlePassedAt is when the idle check that it last passed began. It is zero if its latest check did not pass.
	IdlePassedAt time.Time
	// wasSpared is true if it was a victim earlier and was kept because its calls lasted too long.
	wasSpared bool
	// isInLastStep is true if it is a victim that has begun to miss events.
	isInLastStep bool
}

// Drain is the state of a drain in progress. A nil *Drain means there is none.
type Drain struct {
	Victims []Victim
	// PublishedVersion is the version of the record that marks all victims as draining, or zero until there is one.
	PublishedVersion Version
	StartedAt        time.Time
	states           map[Victim]*victimState // of each of the Victims
	// Spared lists earlier victims that were kept because their calls lasted too long. Other replicas are
	// chosen first.
	Spared []Victim
	// Stoppable lists the victims that may be stopped now, and RemainingReplicas is the replica count
	// afterwards. Both are valid when Step returns Stop.
	Stoppable         []Victim
	RemainingReplicas int
	isServing         bool      // see updateServing
	lastHoldAt        time.Time // when isServing ended, or zero
	// AwaitsEarlierRequests is true while the victims may serve, because requests from before the drain are open.
	AwaitsEarlierRequests bool
	// AwaitsOpenCalls is true if the first busy victim has calls or connections open at an edge.
	AwaitsOpenCalls bool
	// Cuts lists the work that this step has decided to end.
	Cuts []Cut
	// NextStepAt is when the passing of time alone may change the result of Step, or zero.
	NextStepAt time.Time
}

// victimState is what a drain remembers about one victim. A time is zero until its event has happened.
type victimState struct {
	Replica // as of the latest step
	Orders
	chosenAt        time.Time
	requestsEndedAt time.Time // it was first seen without requests from before the drain
	idleSince       time.Time // it was first seen without open calls that the drain waits for
	lastAdmissionAt time.Time // it last took requests of its sessions, or calls of all functions
	withdrawnAt     time.Time // it stopped serving, or taking nested calls
	closingSince    time.Time // it got CloseAll
	isNew           bool      // it was chosen in the latest step, so its work is not known yet
	isStopped       bool      // its stop has been asked for
	hasClosedRelays bool      // it has had CloseRelays
	lastEvents
}

// Report is one edge's report on one victim.
type Report struct {
	Version           Version // of the record that the edge has applied
	OpenCalls         int
	Connections       int  // standing connections among OpenCalls
	Admitted          int  // requests among OpenCalls that were admitted during the drain
	Served            int  // requests among OpenCalls that were taken for Orders.Serves; not among Admitted
	ServedConnections int  // likewise, among Connections
	Expired           int  // streams among Connections that a restart has admitted, and whose time is up
	ClosedSilent      int  // connections that the edge has closed for CloseSilent or CloseRelays
	Events            int  // open deliveries for Orders.TakesEvents; not among OpenCalls
	EarlierEvents     int  // deliveries among OpenCalls from before the drain
	ServedEvents      int  // deliveries among Served
	HasTakenEvent     bool // a delivery that began during the drain has ended
	HasReported       bool // false if the edge has not reported
}

// Input holds the inputs of one step.
type Input struct {
	Now             time.Time
	TargetReplicas  int // how many replicas were decided
	DesiredReplicas int // how many the orchestrator was asked for
	Replicas        []Replica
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
	// AwaitsDependents is true while functions that depend on the victims have taken calls again, and may need them.
	// The caller limits that wait.
	AwaitsDependents bool
	// HasUnansweredRequests is true if a request in progress has no response header yet.
	HasUnansweredRequests bool
	// HasSessions is true if the function has session affinity.
	HasSessions bool
	// DeliversEvents is true if the function subscribes to events or broadcasts, and the drain's Reason delivers events.
	DeliversEvents bool
	// RecordVersion is the version of the function's record, which has the orders of the previous step.
	RecordVersion Version
	// ScaleDownBlocker is the reason why nothing may scale down now, or empty. It also keeps a drain from beginning,
	// unless BeginsWhileBlocked is set.
	ScaleDownBlocker   string
	BeginsWhileBlocked bool
	// Limits say how long to wait for open calls. They count from LimitsStartAt or, if that is zero, from when each
	// victim was chosen.
	Limits        Limits
	LimitsStartAt time.Time
	// CallTimeout is the function's HttpTimeout, after which a call that is held back fails.
	CallTimeout time.Duration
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
	if in.TargetReplicas >= in.DesiredReplicas {
		return nil, Wait, ""
	}
	if d == nil && in.ScaleDownBlocker != "" && !in.BeginsWhileBlocked {
		return nil, Wait, in.ScaleDownBlocker
	}
	next := cmp.Or(d, &Drain{StartedAt: in.Now}).withVictims(in)
	in.EdgeReport = next.setDeliveriesApart(in)
	next.updateAdmission(in)
	next.closeEarly(in)
	if !next.isPublished() && next.anyVictim(func(v *victimState) bool { return v.Routable }) {
		for _, v := range next.states {
			v.idleSince = time.Time{}
			_, _ = next.blockingWork(v, in) // asks for a step at the limit, in case no edge reports
		}
		return next, Publish, "the function table to be published"
	}
	waitingFor, edgeListIsFresh := next.updateStoppable(in)
	hasIdleVictim := next.anyVictim(func(v *victimState) bool { return !v.idleSince.IsZero() })
	switch {
	case waitingFor != "" && (in.StopAllAtOnce || !hasIdleVictim):
		return next, Wait, waitingFor
	case next.isServing: // a report has changed during this step
		return next, Wait, "the last requests"
	case in.ScaleDownBlocker != "":
		return next, Wait, in.ScaleDownBlocker
	case !edgeListIsFresh && len(next.Stoppable) == 0:
		return next, RereadEdgeList, "an updated list of edges"
	case next.RemainingReplicas < in.DesiredReplicas && (len(next.Stoppable) > 0 || waitingFor == ""):
		if blocker := next.wrongReplicaBlocker(in); blocker != "" {
			return next, Wait, blocker
		}
		if next.closeBeforeStop(in) {
			return next, Wait, "the edges to close the standing connections"
		}
		if blocker := next.endEvents(in); blocker != "" {
			return next, Wait, blocker
		}
		next.recordStop(in)
		return next, Stop, waitingFor
	}
	return next, Wait, waitingFor
}

// withVictims returns a copy of d for the next step, with the victims that the input calls for.
func (d *Drain) withVictims(in Input) *Drain {
	earlierVictims := slices.DeleteFunc(slices.Clone(d.Victims), func(v Victim) bool {
		return findReplica(in.Replicas, v) == nil
	})
	next := &Drain{
		StartedAt:  d.StartedAt,
		Spared:     d.updateSpared(earlierVictims, in),
		states:     map[Victim]*victimState{},
		isServing:  d.isServing,
		lastHoldAt: d.lastHoldAt,
	}
	replicas := slices.Clone(in.Replicas)
	for i := range replicas {
		replicas[i].wasSpared = slices.Contains(next.Spared, replicas[i].Victim)
		if v := d.states[replicas[i].Victim]; v != nil {
			replicas[i].isInLastStep = v.isFinal
		}
	}
	next.Victims = ChooseVictims(replicas, earlierVictims, in.TargetReplicas, in.StopsByOrdinal,
		in.Now.Sub(d.StartedAt) >= reselectDelay)
	for _, victim := range next.Victims {
		v := *cmp.Or(d.states[victim], &victimState{chosenAt: in.Now})
		v.Replica = *findReplica(in.Replicas, victim)
		v.AwaitsCallbacks = v.AwaitsCallbacks || in.AwaitsCallbacks
		v.isNew = d.states[victim] == nil
		next.states[victim] = &v
	}
	if slices.Equal(next.Victims, earlierVictims) {
		next.PublishedVersion = d.PublishedVersion
	}
	return next
}

func (d *Drain) isPublished() bool { return d.PublishedVersion != Version{} }

func (d *Drain) anyVictim(matches func(*victimState) bool) bool {
	return slices.ContainsFunc(d.Victims, func(victim Victim) bool { return matches(d.states[victim]) })
}

// updateSpared returns d.Spared plus the chosen victims that have been busy for much longer than a typical
// call, since another replica is likely to drain sooner. Each replica is spared only once, so a drain still
// ends if all of them have long calls.
func (d *Drain) updateSpared(earlierVictims []Victim, in Input) []Victim {
	spared := slices.Clone(d.Spared)
	for _, victim := range earlierVictims {
		elapsed := in.Now.Sub(d.states[victim].chosenAt)
		if in.MeanCallDuration > 0 && elapsed >= max(reselectDelay, 3*in.MeanCallDuration) &&
			findReplica(in.Replicas, victim).OpenCalls > 0 &&
			!slices.Contains(spared, victim) {
			spared = append(spared, victim)
		}
	}
	return spared
}

// updateStoppable sets d.Stoppable, d.RemainingReplicas and since when each victim is idle.
// waitingFor describes what the first busy victim is waiting for. edgeListIsFresh is false if the live edges
// must be reread before some victim may stop.
func (d *Drain) updateStoppable(in Input) (waitingFor string, edgeListIsFresh bool) {
	edgeListIsFresh = len(d.Victims) > 0 || !in.EdgesReadAt.Before(d.StartedAt)
	sorted := slices.Clone(d.Victims)
	if in.StopsByOrdinal {
		slices.SortFunc(sorted, ByOrdinalDescending)
	}
	for _, victim := range sorted {
		v := d.states[victim]
		if blocker, isOpenCalls := d.blockingWork(v, in); v.Routable && blocker != "" {
			d.AwaitsOpenCalls = d.AwaitsOpenCalls || (isOpenCalls && waitingFor == "")
			v.idleSince = time.Time{}
			waitingFor = cmp.Or(waitingFor, blocker)
			continue
		}
		v.idleSince = cmp.Or(v.idleSince, in.Now)
		eventBlocker := d.awaitLastEvents(v, in)
		switch {
		case in.NeedsIdleCheck && v.IdlePassedAt.Before(v.idleSince):
			waitingFor = cmp.Or(waitingFor, victim.Name+" to pass its idle check")
		case eventBlocker != "":
			waitingFor = cmp.Or(waitingFor, eventBlocker)
		case waitingFor != "" && in.StopsByOrdinal: // the orchestrator would stop the busy replica first
		case in.EdgesReadAt.Before(v.idleSince) || in.EdgesReadAt.Before(v.eventsFinishedAt):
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

// Progress returns since when a victim has had no requests from before the drain, and no calls that the drain waits
// for. Each is zero if it still has some, or is no victim. d may be nil.
func (d *Drain) Progress(victim Victim) (requestsEndedAt, idleSince time.Time) {
	if d == nil || d.states[victim] == nil {
		return time.Time{}, time.Time{}
	}
	return d.states[victim].requestsEndedAt, d.states[victim].idleSince
}

// WithoutStoppable returns the drain without its Stoppable victims, or nil if none is left.
func (d *Drain) WithoutStoppable() *Drain {
	remainder := *d
	remainder.Victims = slices.DeleteFunc(slices.Clone(d.Victims), func(v Victim) bool {
		return slices.Contains(d.Stoppable, v)
	})
	remainder.states = maps.Clone(d.states)
	maps.DeleteFunc(remainder.states, func(v Victim, _ *victimState) bool { return slices.Contains(d.Stoppable, v) })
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
// replacing, then unready ones, then those that have passed their idle check, then earlier victims, then idle
// replicas, then those with the fewest calls, then the highest ordinal. If mayReselect is set, idle replicas come
// before busy earlier victims that have missed no events, and spared replicas come last. If byOrdinalOnly is set, only
// the ordinal matters.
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
			trueFirst(!a.IsReady, !b.IsReady),
			trueFirst(!a.MayBeWorking, !b.MayBeWorking),
			trueFirst(a.isInLastStep, b.isInLastStep),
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
