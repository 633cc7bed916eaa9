// Package follow decides when the followers of a Kubernetes namespace sleep and wake, and which of them calls wait for.
//
// A follower is no dependency: a function starts without it, so a broken follower keeps nothing down.
package follow

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// endpointDelay is how long calls still wait once the last follower is ready. A Service refuses connections until
	// kube-proxy has written its rules, which by default it does at most once a second.
	endpointDelay = 2 * time.Second
	// maxUnreadyDelay is how long after its change a follower without a ready pod delays the sleep. At zero replicas, a
	// rollout counts as finished, so a tool that waits for it would report a broken release as a success.
	maxUnreadyDelay = time.Hour
	// maxAwaited limits the names in Decision.Awaited.
	maxAwaited = 10
)

// Follower is a workload that sleeps and wakes with the functions of its namespace. It is immutable.
type Follower struct {
	Name          string // name.namespace
	Kind          string
	Key, Revision string // see orchestrator.Workload
	IsStatefulSet bool
	HasService    bool // a Service selects its pods

	Replicas, ReadyReplicas int
	// IsAsleep is true if SlimFaas has scaled it to zero. Until the stored counts are read, it is true for any at zero.
	IsAsleep bool
	// WakeReplicas is the count to which it returns if it IsAsleep, or zero if that is not known.
	WakeReplicas int
	// HasPods is true if a pod has neither ended nor been deleted. Deleted pods have exited by ExitDeadline.
	HasPods      bool
	ExitDeadline time.Time
	// Failure says why a pod cannot run, or is empty.
	Failure function.Cause

	// ChangedAt is when someone else last created it, changed its pod template or scaled it up from zero.
	ChangedAt time.Time
	// EditedAt is when its manifest last changed, by the API server's record. Unlike ChangedAt, it survives a restart of
	// the scaler, but it also covers changes that start no pod, so it wakes nothing.
	EditedAt time.Time
	// StayAwakeReason says why its rollout must not be interrupted, or is empty.
	StayAwakeReason string
	// ResetWarning is set while something keeps undoing its sleep.
	ResetWarning string
}

// Namespace is the state of a namespace that has SlimFaas/SleepAll. It is immutable.
type Namespace struct {
	Followers []*Follower // StatefulSets first, then by name
	Job       string      // a Job that has an unfinished pod, or empty
}

// Function is one of the namespace's functions, other than those of workers.
type Function struct {
	Name string
	// CanWake is false if the function is paused or invalid.
	CanWake bool
	// IsActive is true if it is to have replicas, waits for a dependency or still has a pod.
	IsActive bool
	// WokeAt is when it was last scaled up from zero. It is zero while no replicas are requested.
	WokeAt      time.Time
	IdleTimeout time.Duration
}

// Input is what a decision depends on.
type Input struct {
	*Namespace
	Now       time.Time
	Functions []Function
	// KeepsAllAwake is true during `slimfaas wake-all` and an uninstall.
	KeepsAllAwake bool
	// ScaleDownBlocker says why nothing may scale down now, or is empty.
	ScaleDownBlocker string
	// IsStopping is true while requests to scale followers to zero are in flight.
	IsStopping bool
}

// Decision is what to do with the followers of a namespace. At most one of Wake and Sleep is set.
type Decision struct {
	Wake, Sleep []*Follower
	// Reason tells users why the followers run or sleep.
	Reason   string
	Warnings []Warning
	// Stopped is set if all followers are at zero and none is asleep, as after a restore from a backup of the sleep. It
	// is one that a Service selects, as kubectl names it.
	Stopped string
	// ReevaluateAt is when the wait of calls may end, or zero.
	ReevaluateAt time.Time

	awaited []string
	wokeAt  time.Time
}

// Warning says what keeps the followers of a namespace from sleeping or waking.
type Warning struct {
	Kind wire.WarningKind
	Text string
}

// Awaited returns the followers for which a function's calls wait, given the time after which those calls fail. It
// names them while the function sleeps too, so that edges hold its calls whichever scaler wakes it.
func (d *Decision) Awaited(now time.Time, callTimeout time.Duration) []string {
	if !d.wokeAt.IsZero() && !now.Before(d.wokeAt.Add(callTimeout/2)) {
		return nil
	}
	return d.awaited
}

// State is what a leader remembers about a namespace between decisions. The zero value is ready to use.
type State struct {
	firstSeenAt time.Time
	lastJob     string
	lastJobAt   time.Time

	wokeAt     time.Time // when the first function woke; zero while all sleep
	awaited    []string  // the last followers that were not ready
	readyAt    time.Time // since when they all are, or zero
	isWaitOver bool      // all have been ready since wokeAt, so a later crash holds no calls
}

// Decide returns the decision for in.Now.
func (s *State) Decide(in Input) Decision {
	s.firstSeenAt = cmp.Or(s.firstSeenAt, in.Now)
	if in.Job != "" {
		s.lastJob, s.lastJobAt = in.Job, in.Now
	}
	var idleTimeout time.Duration
	for _, f := range in.Functions {
		idleTimeout = max(idleTimeout, f.IdleTimeout)
	}
	d := Decision{Reason: s.reasonToRun(in, idleTimeout), Warnings: warnings(in), Stopped: stoppedFollower(in.Followers)}
	unready, unreadyUntil := lastChangedUnready(in.Followers)
	isRunning := func(f *Follower) bool { return f.Replicas > 0 }
	goesToSleep := false
	switch {
	case d.Reason != "":
		d.Wake = filter(in.Followers, func(f *Follower) bool { return f.IsAsleep })
	case !slices.ContainsFunc(in.Followers, isRunning):
		d.Reason = "the namespace's functions are asleep"
	case in.ScaleDownBlocker != "":
		d.Reason = "the scale-down is delayed: " + in.ScaleDownBlocker
	case in.Now.Before(s.firstSeenAt.Add(idleTimeout)): // a Job or a change may just have preceded that
		d.Reason = "the leading scaler has only begun to watch the followers" + sleepsAt(s.firstSeenAt.Add(idleTimeout))
	case in.Now.Before(unreadyUntil):
		d.Reason = unready + " has no ready pod after a change" + sleepsAt(unreadyUntil)
		d.Warnings = append(d.Warnings, Warning{Kind: wire.WarningKind_WARNING_KIND_FOLLOWER_UNREADY, Text: d.Reason})
	default:
		d.Reason = "the namespace's functions are asleep, and StatefulSets stop after the Deployments"
		goesToSleep = true
		hasClients := slices.ContainsFunc(in.Followers, func(f *Follower) bool {
			return !f.IsStatefulSet && (isRunning(f) || f.HasPods || in.Now.Before(f.ExitDeadline))
		})
		d.Sleep = filter(in.Followers, func(f *Follower) bool { return isRunning(f) && f.IsStatefulSet != hasClients })
	}
	s.updateWait(in, goesToSleep || in.IsStopping)
	d.awaited, d.wokeAt = s.awaited, s.wokeAt
	if len(s.awaited) > 0 && !s.readyAt.IsZero() {
		d.ReevaluateAt = s.readyAt.Add(endpointDelay)
	}
	return d
}

// reasonToRun returns why the followers must run, or "".
func (s *State) reasonToRun(in Input, idleTimeout time.Duration) string {
	if in.KeepsAllAwake {
		return "an operator keeps everything awake"
	}
	if i := slices.IndexFunc(in.Functions, func(f Function) bool { return f.IsActive }); i >= 0 {
		return "the function " + in.Functions[i].Name + " is awake"
	}
	if !slices.ContainsFunc(in.Functions, func(f Function) bool { return f.CanWake }) {
		return "nothing could wake the namespace: it has no function that is valid and not paused"
	}
	if in.Job != "" {
		return "the Job " + in.Job + " has an unfinished pod"
	}
	event, eventAt := "the Job "+s.lastJob+" has run", s.lastJobAt
	for _, f := range in.Followers {
		if reason := cmp.Or(f.ResetWarning, f.StayAwakeReason); reason != "" {
			return f.Name + ": " + reason
		}
		if f.ChangedAt.After(eventAt) {
			event, eventAt = f.Name+" was created, changed or scaled up", f.ChangedAt
		}
	}
	if in.Now.Before(eventAt.Add(idleTimeout)) {
		return event + sleepsAt(eventAt.Add(idleTimeout))
	}
	return ""
}

func sleepsAt(at time.Time) string {
	return "; they sleep at " + at.UTC().Format(time.RFC3339) + " unless a function wakes"
}

// lastChangedUnready returns the follower without a ready pod that delays the sleep longest, and until when.
func lastChangedUnready(followers []*Follower) (name string, until time.Time) {
	hasSleepBegun := slices.ContainsFunc(followers, func(f *Follower) bool { return f.IsAsleep })
	for _, f := range followers {
		if f.IsStatefulSet && hasSleepBegun {
			continue // its readiness may depend on a Deployment, which stops first
		}
		end := slices.MaxFunc([]time.Time{f.ChangedAt, f.EditedAt}, time.Time.Compare).Add(maxUnreadyDelay)
		if f.Replicas > 0 && f.ReadyReplicas == 0 && end.After(until) {
			name, until = f.Name, end
		}
	}
	return name, until
}

// stoppedFollower returns the value of Decision.Stopped.
func stoppedFollower(followers []*Follower) string {
	i := slices.IndexFunc(followers, func(f *Follower) bool { return f.HasService })
	if i < 0 || slices.ContainsFunc(followers, func(f *Follower) bool { return f.Replicas > 0 || f.IsAsleep }) {
		return ""
	}
	name, _, _ := strings.CutLast(followers[i].Name, ".")
	return strings.ToLower(followers[i].Kind) + "/" + name
}

func warnings(in Input) (list []Warning) {
	if len(in.Functions) == 0 {
		text := fmt.Sprintf("it has %s, but never sleeps, because it has no function that could wake it; "+
			`set %s: "true" on the workload that receives its requests`,
			function.AnnotationSleepAll, function.AnnotationFunction)
		list = append(list, Warning{Text: text})
	}
	if i := slices.IndexFunc(in.Followers, func(f *Follower) bool { return f.ResetWarning != "" }); i >= 0 {
		list = append(list, Warning{
			Kind: wire.WarningKind_WARNING_KIND_FOLLOWER_RESET,
			Text: in.Followers[i].Name + ": " + in.Followers[i].ResetWarning,
		})
	}
	return list
}

// updateWait updates the followers that calls wait for. isStopping means that even the ready ones are about to go.
func (s *State) updateWait(in Input, isStopping bool) {
	var wokeAt time.Time
	for _, f := range in.Functions {
		if wokeAt.IsZero() || (!f.WokeAt.IsZero() && f.WokeAt.Before(wokeAt)) {
			wokeAt = f.WokeAt
		}
	}
	if wokeAt.IsZero() {
		s.wokeAt, s.isWaitOver = time.Time{}, false
	}
	s.wokeAt = cmp.Or(s.wokeAt, wokeAt)
	if s.isWaitOver {
		return
	}
	var unready []string
	for _, f := range in.Followers {
		isUnready := f.IsAsleep || (f.Replicas > 0 && (f.ReadyReplicas == 0 || isStopping))
		if f.HasService && isUnready && len(unready) < maxAwaited {
			unready = append(unready, wire.AwaitedFollowerPrefix+f.Name)
		}
	}
	if len(unready) > 0 {
		s.awaited, s.readyAt = unready, time.Time{}
		return
	}
	s.readyAt = cmp.Or(s.readyAt, in.Now)
	if len(s.awaited) == 0 || !in.Now.Before(s.readyAt.Add(endpointDelay)) {
		s.awaited, s.isWaitOver = nil, !s.wokeAt.IsZero()
	}
}

func filter(followers []*Follower, keep func(*Follower) bool) (kept []*Follower) {
	for _, f := range followers {
		if keep(f) {
			kept = append(kept, f)
		}
	}
	return kept
}
