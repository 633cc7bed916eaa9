package decide

import (
	"slices"
	"strings"
	"time"
)

// Facts is a snapshot of all functions at one moment, with the effects of their dependencies worked out.
type Facts struct {
	now    time.Time
	byName map[string]*Function
	needs  map[string]wakeNeed
	cycles map[string][]string // for each function on a DependsOn cycle, the cycle's members

	anyPaused bool
}

// wakeNeed is what keeps a function awake: its own work and that of the functions that depend on it.
type wakeNeed struct {
	cause            string    // why it must run now, as stable text for users; empty if it need not
	activity         time.Time // latest activity that restarts its idle timeout
	source           string    // the function that cause or activity comes from, if another
	runningDependent string    // a dependent that still has replicas and must stop first
	wakingActivity   time.Time // latest activity that wakes its dependencies
	othersActivity   time.Time // latest activity of other functions that wakes this one
}

// NewFacts analyzes all functions together. They must not be modified while the result is in use.
func NewFacts(now time.Time, functions []*Function) *Facts {
	facts := &Facts{
		now:    now,
		byName: make(map[string]*Function, len(functions)),
		needs:  make(map[string]wakeNeed, len(functions)),
		cycles: map[string][]string{},
	}
	for _, f := range functions {
		facts.byName[f.Name] = f
		facts.anyPaused = facts.anyPaused || f.Paused
	}
	var newest wakeNeed
	for _, f := range functions {
		own := facts.ownNeed(f)
		facts.needs[f.Name] = own
		newest.merge(f.Name, own, "")
	}
	for _, f := range functions {
		if f.Spec.ReplicasStartAsSoonAsOneFunctionRetrieveARequest && !f.Paused {
			dependentNeed := facts.needs[f.Name]
			if newest.source != f.Name {
				dependentNeed.merge(newest.source, newest, "it starts as soon as any function has work, and "+newest.source+" has")
			}
			facts.needs[f.Name] = dependentNeed
		}
	}
	facts.propagateNeeds(functions)
	return facts
}

// ownNeed returns f's need without that of its dependents.
func (fa *Facts) ownNeed(f *Function) wakeNeed {
	if f.Paused { // its waiting calls must not keep its dependencies awake
		return wakeNeed{}
	}
	n := wakeNeed{
		cause: fa.wakeCause(f), activity: latest(f.Seen, f.LastActive, f.LastWake, f.ReadySince),
		wakingActivity: latest(f.LastReported, f.LastWake),
	}
	if n.cause != "" {
		n.activity, n.wakingActivity = fa.now, fa.now
		return n
	}
	if f.Broken {
		return n
	}
	if woken, ok := f.Spec.LastWake(fa.now); ok {
		n.activity, n.wakingActivity = latest(n.activity, woken), latest(n.wakingActivity, woken)
		if fa.now.Before(woken.Add(f.Spec.IdleTimeout(fa.now))) {
			n.cause = "its schedule woke it"
		}
	}
	return n
}

const causeDeployed = "its pod template changed (SlimFaas/WakeOnDeploy)"

// wakeCause returns why f itself must run now, or "".
func (fa *Facts) wakeCause(f *Function) string {
	if called := fa.workCause(f); called != "" {
		return called
	}
	if by, replicas := f.Triggered(); replicas > 0 {
		return "its trigger " + by + " asks for replicas"
	}
	if f.Wanted == 0 && f.isVerifyingDeploy(fa.now) {
		return causeDeployed
	}
	return ""
}

// workCause describes the work or wake request that f must run for, or returns "".
func (fa *Facts) workCause(f *Function) string {
	switch {
	case f.Open.Pending > 0:
		return "calls wait for a replica"
	case f.Open.InFlight > 0 || f.Open.Streams > 0:
		return "calls are in progress"
	case f.Open.Deliveries > 0:
		return "deliveries are in progress"
	case f.Demand.Running > 0:
		return "queued calls are running"
	case f.Demand.Queued > 0:
		return "calls are queued"
	case f.Demand.Awaiting > 0:
		return "queued calls await their callback"
	case f.Demand.Waiting > 0 && !f.Demand.NextAttempt.IsZero() && !fa.now.Before(f.Demand.NextAttempt):
		return "a waiting call is due"
	case !f.LastWake.IsZero() && fa.now.Before(f.LastWake.Add(WakeTTL)):
		return "a wake was asked for"
	case f.KeepAwake != MaySleep:
		return causeKeepAwake
	}
	return ""
}

// propagateNeeds merges every function's need into those of its transitive dependencies.
func (fa *Facts) propagateNeeds(functions []*Function) {
	own := make(map[string]wakeNeed, len(functions))
	for _, f := range functions {
		if len(f.Spec.DependsOn) > 0 {
			own[f.Name] = fa.needs[f.Name]
		}
	}
	for _, f := range functions {
		if len(f.Spec.DependsOn) == 0 {
			continue
		}
		dependentNeed := own[f.Name]
		if dependentNeed.cause == "" && f.Wanted > 0 { // an awake function may use its dependencies at any moment
			dependentNeed.cause = "it is awake"
		}
		reached := fa.transitiveDependencies(f)
		if slices.Contains(reached, f.Name) {
			fa.cycles[f.Name] = fa.cycleMembers(f.Name, reached)
		}
		for _, name := range reached {
			if name == f.Name {
				continue
			}
			dependencyNeed := fa.needs[name]
			switch {
			case slices.Contains(fa.cycles[f.Name], name): // on a cycle only real work counts, or no member could sleep
				dependencyNeed.merge(f.Name, own[f.Name], f.Name+", which depends on it, has work")
			case own[f.Name].cause == "":
				dependencyNeed.merge(f.Name, dependentNeed, f.Name+", which depends on it, is awake")
			default:
				dependencyNeed.merge(f.Name, dependentNeed, f.Name+", which depends on it, has work")
			}
			if f.Existing > 0 && !slices.Contains(fa.cycles[f.Name], name) {
				dependencyNeed.runningDependent = f.Name
			}
			fa.needs[name] = dependencyNeed
		}
	}
}

// transitiveDependencies returns the sorted names of all functions that f depends on. It includes f only if f
// is on a cycle.
func (fa *Facts) transitiveDependencies(f *Function) []string {
	var reached []string
	next := slices.Clone(f.Spec.DependsOn)
	for len(next) > 0 {
		name := next[0]
		next = next[1:]
		if slices.Contains(reached, name) {
			continue
		}
		dep, known := fa.byName[name]
		if !known {
			continue
		}
		reached = append(reached, name)
		next = append(next, dep.Spec.DependsOn...)
	}
	slices.Sort(reached)
	return reached
}

// cycleMembers returns the members of name's cycle: those of its dependencies, reached, that also depend on
// it.
func (fa *Facts) cycleMembers(name string, reached []string) []string {
	var members []string
	for _, other := range reached {
		if other == name || slices.Contains(fa.transitiveDependencies(fa.byName[other]), name) {
			members = append(members, other)
		}
	}
	return members
}

// merge adds other, the need of the function from, to n. If n adopts its cause, a non-empty causeText
// replaces the wording.
func (n *wakeNeed) merge(from string, other wakeNeed, causeText string) {
	if n.cause == "" && other.cause != "" {
		n.cause, n.source = other.cause, from
		if causeText != "" {
			n.cause = causeText
		}
	}
	if other.activity.After(n.activity) {
		n.activity = other.activity
		if n.cause == "" {
			n.source = from
		}
	}
	n.othersActivity = latest(n.othersActivity, other.wakingActivity, other.othersActivity)
}

// unreadyDependencies returns the dependencies that f must wait for before it starts, and warnings about
// those that are unknown, cyclic, broken or stopped.
func (fa *Facts) unreadyDependencies(f *Function) (waiting, warnings []string) {
	for _, name := range f.Spec.DependsOn {
		dep, known := fa.byName[name]
		switch {
		case strings.HasPrefix(strings.ToLower(name), "processes:"):
		case !known:
			warnings = append(warnings, "DependsOn names "+name+", which is no function here: it counts as ready")
		case slices.Contains(fa.cycles[f.Name], name):
			warnings = append(warnings,
				"DependsOn is a cycle ("+strings.Join(fa.cycles[f.Name], ", ")+"): the order of start among them is ignored")
		case dep.Paused:
			warnings = append(warnings,
				"DependsOn names "+name+", which an operator paused: this function cannot start until it is resumed")
			waiting = append(waiting, name)
		case dep.Broken:
			warnings = append(warnings, "DependsOn names "+name+", which is broken: it counts as ready")
		case dep.Finished:
		case dep.StoppedByUser && dep.Wanted == 0:
			warnings = append(warnings, "DependsOn names "+name+", which its user stopped: start it again, or wake it")
			waiting = append(waiting, name)
		case dep.Ready < fa.readyThreshold(dep):
			waiting = append(waiting, name)
		}
	}
	return waiting, warnings
}

// readyThreshold returns how many ready replicas f needs before its dependents may start: its start count,
// unless it is meant to have fewer.
func (fa *Facts) readyThreshold(f *Function) int {
	threshold := StartCount(f.Spec)
	if f.Fixed {
		threshold = 1
	}
	if f.Wanted > 0 {
		threshold = min(threshold, f.Wanted)
	}
	if n, pinned := f.activeOverride(fa.now); pinned {
		threshold = min(threshold, n)
	}
	return threshold
}

func latest(times ...time.Time) time.Time {
	var newest time.Time
	for _, t := range times {
		if t.After(newest) {
			newest = t
		}
	}
	return newest
}
