package decide

import (
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Evaluator decides the replica counts of all functions at one moment. It holds their state, with the effects
// of their dependencies worked out.
type Evaluator struct {
	now    time.Time
	byName map[string]*Function
	needs  map[string]wakeNeed
	cycles map[string][]string // for each function on a DependsOn cycle, the cycle's members

	anyPaused      bool
	anyKeptStopped bool
	liftedStops    map[string]bool // see liftUserStops
	suggest        wire.Suggester
}

// wakeNeed is what keeps a function awake: its own work and that of the functions that depend on it.
type wakeNeed struct {
	cause                     reason    // why it must run now; zero if it need not
	lastActivityAt            time.Time // latest activity that restarts its idle timeout
	sourceFunction            string    // where cause or lastActivityAt comes from; empty if from itself
	dependentWithReplicas     string    // a dependent that still has replicas and must stop first
	lastPropagatingActivityAt time.Time // the part of lastActivityAt that wakes its dependencies
	lastWokenByOthersAt       time.Time // latest activity of other functions that wakes this one
}

// NewEvaluator analyzes all functions together. They must not be modified while the result is in use.
func NewEvaluator(now time.Time, functions []*Function) *Evaluator {
	evaluator := &Evaluator{
		now:    now,
		byName: make(map[string]*Function, len(functions)),
		needs:  make(map[string]wakeNeed, len(functions)),
		cycles: map[string][]string{},
	}
	for _, f := range functions {
		evaluator.byName[f.Name] = f
		evaluator.anyPaused = evaluator.anyPaused || f.Paused
		evaluator.anyKeptStopped = evaluator.anyKeptStopped || f.isKeptStopped()
		if f.NameIsAmbiguous {
			evaluator.suggest.AmbiguousNames = append(evaluator.suggest.AmbiguousNames, f.Name)
		}
	}
	if slices.ContainsFunc(functions, func(f *Function) bool { return f.StoppedByUser }) {
		evaluator.liftUserStops(functions)
	}
	for _, f := range functions {
		evaluator.needs[f.Name] = evaluator.ownNeed(f)
	}
	evaluator.shareNeeds(functions)
	evaluator.propagateNeeds(functions)
	evaluator.addDeploymentNeeds(functions)
	return evaluator
}

// addDeploymentNeeds keeps the running functions awake that a deployment needs. It follows the sharing of needs,
// because the migration of a database must not wake the database's wake group.
func (ev *Evaluator) addDeploymentNeeds(functions []*Function) {
	for _, f := range functions {
		if f.NeededByDeployment == "" || f.DesiredReplicas == 0 || f.Paused {
			continue
		}
		if f.hasForcedOverride(ev.now) && !f.wasStartedAfterSleep() {
			continue
		}
		if need := ev.needs[f.Name]; need.cause.code == "" {
			need.cause = reason{function.CodeBusy, f.NeededByDeployment}
			need.lastActivityAt = ev.now
			ev.needs[f.Name] = need
		}
	}
}

// ownNeed returns f's need without that of its dependents. Every kind of activity restarts f's idle timeout,
// but only traffic, wake requests and schedules also wake its dependencies. Stored history, being discovered
// and becoming ready do not.
func (ev *Evaluator) ownNeed(f *Function) wakeNeed {
	if f.Paused { // its waiting calls must not keep its dependencies awake
		return wakeNeed{}
	}
	if f.isKeptStopped() {
		return ev.needWhileKeptStopped(f)
	}
	n := wakeNeed{
		cause: ev.wakeCause(f),
		lastActivityAt: latestTime(f.DiscoveredOrStartedAt, f.LastKnownActivityAt, f.LastWakeRequestAt,
			f.ReadySince),
		lastPropagatingActivityAt: latestTime(f.LastObservedActivityAt, f.LastWakeRequestAt),
	}
	if n.cause.code != "" {
		n.lastActivityAt = ev.now
		n.lastPropagatingActivityAt = ev.now
		return n
	}
	if f.HasInvalidConfig {
		return n
	}
	if scheduledWakeAt, ok := f.Spec.LastWake(ev.now); ok {
		n.lastActivityAt, n.lastPropagatingActivityAt = latestTime(n.lastActivityAt,
			scheduledWakeAt), latestTime(n.lastPropagatingActivityAt, scheduledWakeAt)
		if ev.now.Before(scheduledWakeAt.Add(f.Spec.IdleTimeout(ev.now))) {
			n.cause = reason{function.CodeSchedule, "its schedule woke it"}
		}
	}
	return n
}

// reason is a code, on which decisions depend, with its text for users. The zero value means that there is none.
type reason struct {
	code function.ReasonCode
	text string
}

var causeWoken = reason{function.CodeWoken, "it was woken"}

// wakeCause returns why f itself must run now, if it must.
func (ev *Evaluator) wakeCause(f *Function) reason {
	if cause := ev.workCause(f); cause.code != "" {
		return cause
	}
	if f.BusyReason != "" && f.DesiredReplicas > 0 && !f.hasForcedOverride(ev.now) {
		return reason{function.CodeBusy, f.BusyReason}
	}
	if trigger, replicas := f.HighestTriggerDemand(); replicas > 0 {
		return reason{function.CodeTrigger, "its trigger " + trigger + " requests replicas"}
	}
	if f.DesiredReplicas == 0 && f.isVerifyingDeploy(ev.now) {
		return reason{function.CodeDeployed, "its pod template changed (SlimFaas/WakeOnDeploy)"}
	}
	if ev.hasUnfinishedWake(f, latestTime(f.LastObservedActivityAt, f.LastWakeRequestAt)) {
		return causeWoken
	}
	return reason{}
}

// hasUnfinishedWake reports whether f was woken and has not started yet only because of its dependencies. The call or
// wake request may be long gone by the time they are ready. The wake ends if an operator intervenes, and at the
// latest when their start timeouts have passed.
func (ev *Evaluator) hasUnfinishedWake(f *Function, wokenAt time.Time) bool {
	if _, isPinned := f.activeOverride(ev.now); isPinned || !f.WaitedForDependencies || f.DesiredReplicas > 0 {
		return false
	}
	deadline := wokenAt
	for _, name := range ev.transitiveDependencies(f) {
		dep := ev.byName[name]
		pinnedReplicas, isPinned := dep.activeOverride(ev.now)
		isHeldAsleep := dep.Paused || (isPinned && pinnedReplicas == 0) ||
			(ev.staysStopped(dep) && dep.DesiredReplicas == 0)
		if isHeldAsleep || dep.isStartOverdue(ev.now) {
			return false
		}
		deadline = deadline.Add(dep.effectiveStartTimeout())
	}
	return ev.now.Before(deadline)
}

// workCause describes the work or wake request that f must run for, if there is any.
func (ev *Evaluator) workCause(f *Function) reason {
	switch {
	case f.OpenCalls.WaitingForReplica > 0:
		return reason{function.CodeCalls, "calls are waiting for a replica"}
	case f.OpenCalls.InFlight > 0 && f.OpenCalls.Connections >= f.OpenCalls.InFlight:
		return reason{function.CodeOpenConnection, "an open TCP connection keeps it awake"}
	case f.OpenCalls.Streams > 0 && f.OpenCalls.Streams >= f.OpenCalls.InFlight:
		return reason{function.CodeOpenStream, "an open stream or WebSocket keeps it awake"}
	case f.OpenCalls.InFlight > 0:
		return reason{function.CodeCalls, "calls are in progress"}
	case f.OpenCalls.AsyncAndEventCalls > 0:
		return reason{function.CodeCalls, "async calls or events are being delivered"}
	case f.AsyncCalls.Running > 0:
		return reason{function.CodeCalls, "async calls are running"}
	case f.AsyncCalls.Queued > 0:
		return reason{function.CodeCalls, "async calls are queued"}
	case f.AsyncCalls.AwaitingCallback > 0:
		return reason{function.CodeCalls, "async calls are waiting for their callback"}
	case f.AsyncCalls.Delayed > 0 && !f.AsyncCalls.NextAttemptAt.IsZero() && !ev.now.Before(f.AsyncCalls.NextAttemptAt):
		if f.Spec.Configuration.DefaultAsync.RateLimit != "" {
			return reason{function.CodeCalls, "async calls are queued"}
		}
		return reason{function.CodeCalls, "a delayed async call or a retry is due"}
	case !f.LastWakeRequestAt.IsZero() && ev.now.Before(f.LastWakeRequestAt.Add(WakeTTL)):
		return reason{function.CodeWakeRequested, "a call or a wake request has just woken it"}
	case f.KeepAwakeStage != KeepAwakeOff:
		return reason{function.CodeKeepAwake, "an operator keeps every function awake (slimfaas wake-all)"}
	}
	return reason{}
}

// propagateNeeds merges every function's need into those of its transitive dependencies.
func (ev *Evaluator) propagateNeeds(functions []*Function) {
	directNeeds := map[string]wakeNeed{}
	for _, f := range functions {
		if len(f.Spec.DependsOn) > 0 {
			directNeeds[f.Name] = ev.needs[f.Name]
		}
	}
	for _, f := range functions {
		if len(f.Spec.DependsOn) == 0 {
			continue
		}
		dependentNeed := directNeeds[f.Name]
		// An awake function may use its dependencies at any moment.
		if dependentNeed.cause.code == "" && f.DesiredReplicas > 0 {
			dependentNeed.cause = reason{function.CodeIdle, "it is awake"}
		}
		dependencies := ev.transitiveDependencies(f)
		if slices.Contains(dependencies, f.Name) {
			ev.cycles[f.Name] = ev.cycleMembers(f.Name, dependencies)
		}
		for _, name := range dependencies {
			if name == f.Name {
				continue
			}
			dependencyNeed := ev.needs[name]
			// Merely being awake must not count within a cycle, or the members would keep each other awake forever.
			// Nor must it keep a dependency at its active minimum that goes on running at a lower one.
			spec := ev.byName[name].Spec
			idlesAtLowerMinimum := spec.ReplicasMin > 0 && spec.ReplicasMin < spec.ActiveReplicas()
			followsOnlyActivity := idlesAtLowerMinimum || slices.Contains(ev.cycles[f.Name], name)
			switch {
			case followsOnlyActivity:
				dependencyNeed.merge(f.Name, directNeeds[f.Name], f.Name+", which depends on it, is active")
			case directNeeds[f.Name].cause.code == "":
				dependencyNeed.merge(f.Name, dependentNeed, f.Name+", which depends on it, is awake")
			default:
				dependencyNeed.merge(f.Name, dependentNeed, f.Name+", which depends on it, is active")
			}
			if f.ExistingReplicas > 0 && !followsOnlyActivity {
				dependencyNeed.dependentWithReplicas = f.Name
			}
			ev.needs[name] = dependencyNeed
		}
	}
}

// transitiveDependencies returns the sorted names of all functions that f depends on. It includes f only if f
// is on a cycle.
func (ev *Evaluator) transitiveDependencies(f *Function) []string {
	var dependencies []string
	toVisit := slices.Clone(f.Spec.DependsOn)
	for len(toVisit) > 0 {
		name := toVisit[0]
		toVisit = toVisit[1:]
		if slices.Contains(dependencies, name) {
			continue
		}
		dep, known := ev.byName[name]
		if !known {
			continue
		}
		dependencies = append(dependencies, name)
		toVisit = append(toVisit, dep.Spec.DependsOn...)
	}
	slices.Sort(dependencies)
	return dependencies
}

// cycleMembers returns the members of the DependsOn cycle that the named function is on: those of its
// transitive dependencies that also depend on it.
func (ev *Evaluator) cycleMembers(name string, dependencies []string) []string {
	var members []string
	for _, other := range dependencies {
		if other == name || slices.Contains(ev.transitiveDependencies(ev.byName[other]), name) {
			members = append(members, other)
		}
	}
	return members
}

// merge adds other, the need of the function otherName, to n. If n has no cause yet, it adopts the cause of
// other, worded as causeText unless that is empty.
func (n *wakeNeed) merge(otherName string, other wakeNeed, causeText string) {
	if n.cause.code == "" && other.cause.code != "" {
		n.cause = other.cause
		n.sourceFunction = otherName
		if causeText != "" {
			n.cause = reason{function.CodeNeededByOthers, causeText}
		}
	}
	if other.lastActivityAt.After(n.lastActivityAt) {
		n.lastActivityAt = other.lastActivityAt
		if n.cause.code == "" {
			n.sourceFunction = otherName
		}
	}
	n.lastWokenByOthersAt = latestTime(n.lastWokenByOthersAt, other.lastPropagatingActivityAt, other.lastWokenByOthersAt)
}

// UnknownDependencyWarnings returns the warning, if any, for a DependsOn entry that matches no function.
func UnknownDependencyWarnings(name string) []string {
	// A "processes:" entry names an ordinary process that the local supervisor starts on a developer's machine.
	if strings.HasPrefix(strings.ToLower(name), "processes:") {
		return nil
	}
	return []string{"DependsOn lists " + name + ", which is not a known function and is treated as ready"}
}

// unreadyDependencies returns the dependencies that f must wait for before it starts, and warnings about
// those that are unknown, cyclic, misconfigured or stopped.
func (ev *Evaluator) unreadyDependencies(f *Function) (unready, warnings []string) {
	for _, name := range f.Spec.DependsOn {
		dep, known := ev.byName[name]
		switch {
		case !known:
			warnings = append(warnings, UnknownDependencyWarnings(name)...)
		case slices.Contains(ev.cycles[f.Name], name):
			warnings = append(warnings,
				"DependsOn has a cycle ("+strings.Join(ev.cycles[f.Name], ", ")+"), so these functions start in any order")
		case dep.Paused:
			warnings = append(warnings,
				"DependsOn lists "+name+", which is paused: this function cannot start until that one is resumed")
			unready = append(unready, name)
		case dep.SetupError != "":
			warnings = append(warnings, "DependsOn lists "+name+", which cannot start and is treated as ready")
		case dep.HasInvalidConfig:
			warnings = append(warnings, "DependsOn lists "+name+", which has invalid annotations and is treated as ready")
		case dep.isKeptStopped():
			warnings = append(warnings, "DependsOn lists "+name+", which was stopped manually: this function cannot wake "+
				"until you start that one, for example with "+ev.suggest.Command("wake", name))
			unready = append(unready, name)
		case dep.RanToCompletion:
		case ev.staysStopped(dep) && dep.DesiredReplicas == 0:
			warnings = append(warnings, "DependsOn lists "+name+", which was stopped manually: start it again, for "+
				"example with "+ev.suggest.Command("wake", name)+". A call that wakes this function starts it too")
			unready = append(unready, name)
		case slices.Contains(dep.FailedFor, f.Name):
			warnings = append(warnings, "DependsOn lists "+name+", which has failed, so calls no longer wait for it")
		case slices.Contains(dep.ReadyFor, f.Name), slices.Contains(dep.ReadyFor, "*"):
			warnings = append(warnings, "DependsOn lists "+name+", whose port does not open, which delays each wake: give it "+
				`the label SlimFaas/Port, or SlimFaas/Health: '{"none": true}' if it is a worker`)
		case dep.ReadyReplicas < ev.readyThreshold(dep):
			unready = append(unready, name)
		}
	}
	return unready, warnings
}

// readyThreshold returns how many ready replicas f needs before its dependents may start: its start count,
// unless it is meant to have fewer. One with a ReplicasMin above 0 serves with that many while it adds the others.
func (ev *Evaluator) readyThreshold(f *Function) int {
	threshold := f.Spec.ActiveReplicas()
	if f.Spec.ReplicasMin > 0 {
		threshold = f.Spec.ReplicasMin
	}
	if f.ExternallyManaged {
		threshold = 1
	}
	if f.DesiredReplicas > 0 {
		threshold = min(threshold, f.DesiredReplicas)
	}
	if pinnedReplicas, isPinned := f.activeOverride(ev.now); isPinned {
		threshold = min(threshold, pinnedReplicas)
	}
	return threshold
}

func latestTime(times ...time.Time) time.Time {
	var newest time.Time
	for _, t := range times {
		if t.After(newest) {
			newest = t
		}
	}
	return newest
}
