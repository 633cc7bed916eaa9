// Package workload keeps the scaler's current state of all functions: the orchestrator's workloads, with
// their annotations parsed once, and the functions that are served by workers (processes that connect to an
// edge).
package workload

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// Function is a workload with its parsed specification. It is immutable once it is part of a Snapshot.
type Function struct {
	orchestrator.Workload
	Spec         *function.Specification // never nil; with ConfigErrors it holds what could be read
	ConfigErrors []string                // from its annotations and from the orchestrator
	Warnings     []string                // of its annotations
	// LostHosts are those of Warnings that say why it does not get a host name.
	LostHosts []string
	// Ports are the edge ports that it has been granted.
	Ports []Port
	// FirstSeenAt is when this scaler first saw it.
	FirstSeenAt time.Time
	// ScaledFromZeroAt is when this scaler last saw it scale up from zero, for any reason. It is zero if that never
	// happened.
	ScaledFromZeroAt time.Time
	// StartedUnseenAt is the latest start among the replicas that it had at FirstSeenAt, or zero. SlimFaas may have been
	// down at that time, so that no stored activity covers the start.
	StartedUnseenAt time.Time
	// KeptAwakeUntil is when IsBypassed or StayAwakeReason last ended while it was awake. Its idle timeout starts anew
	// then.
	KeptAwakeUntil time.Time
	// DeployedAt is when its pod template changed while it slept. It is zero again once it has run and gone
	// back to sleep.
	DeployedAt time.Time
	// TrustsOtherNamespaces makes replicas in other namespaces internal callers of this function.
	TrustsOtherNamespaces bool
	// CreatedAfterSync is true if it was created after this scaler's first sync.
	CreatedAfterSync bool
	// Origins says which values are its own, and which come from its Kubernetes Namespace.
	Origins []function.Origin

	namespaceSettings *function.Namespace // nil for workers
}

// createdAt returns the workload's creation time, or when it was first seen if the orchestrator gives none.
func (f *Function) createdAt() time.Time {
	if f.CreatedAt.IsZero() {
		return f.FirstSeenAt
	}
	return f.CreatedAt
}

// WhyUnreachable says why edges cannot call the function, or returns "".
func (f *Function) WhyUnreachable() string {
	if f.Spec.RequiresTLS {
		return function.TLSReason
	}
	return f.UnreachableReason
}

func (f *Function) isKeptAwake() bool { return f.IsBypassed || f.StayAwakeReason != "" }

// ReadyReplicas counts the replicas the orchestrator calls ready.
func (f *Function) ReadyReplicas() int { return f.countInPhase(orchestrator.Ready) }

// countInPhase counts the replicas in any of the phases.
func (f *Function) countInPhase(phases ...orchestrator.Phase) int {
	n := 0
	for i := range f.Replicas {
		if slices.Contains(phases, f.Replicas[i].Phase) {
			n++
		}
	}
	return n
}

// ExistingReplicas counts the replicas that have not ended, including terminating ones.
func (f *Function) ExistingReplicas() int {
	n := 0
	for i := range f.Replicas {
		if r := &f.Replicas[i]; r.Phase != orchestrator.TerminatingOrFailed || r.Host != "" {
			n++
		}
	}
	return n
}

// SchedulingFailure returns why a replica cannot be scheduled, or "".
func (f *Function) SchedulingFailure() string {
	for i := range f.Replicas {
		if f.Replicas[i].Unschedulable {
			return cmp.Or(f.Replicas[i].Detail, "it cannot be scheduled")
		}
	}
	return ""
}

// Snapshot is an immutable snapshot of all functions.
type Snapshot struct {
	Functions       map[string]*Function // by name; see takesPrecedence for duplicates
	ComponentAlive  map[string]bool      // whether each of SlimFaas' own processes is alive
	Synced          bool                 // a complete listing has been received
	WorkersUnknown  bool                 // functions of workers may be missing; see ExpectWorkers
	WatchConnected  bool                 // the orchestrator is being watched now
	WatchGeneration int                  // how many times the watch has connected
	GroupMembers    []string             // the sorted names of the functions in exclusive groups
	Deleted         map[string]*Function // deleted functions whose replicas are still stopping, by key
	VacantHosts     []string             // see orchestrator.VacantHostSink

	pauses      pauseState
	nameByAlias map[string]string
	// sharedNamespace is SlimFaas's own, unless it has a workload.
	sharedNamespace string
}

// Set collects updates from the orchestrator and the queue, and builds Snapshots from them. It implements
// orchestrator.Sink and is safe for concurrent use.
type Set struct {
	// HostRules restricts the use of host names. Set it before the first call of Snapshot.
	HostRules HostRules
	// ServicePorts are the edge ports reserved for Kubernetes Services. Set them before the first call of Snapshot.
	ServicePorts function.PortRanges
	// NamespacesTrustEachOther makes replicas internal callers of functions in every namespace. Set it before
	// the first workload.
	NamespacesTrustEachOther bool
	// Namespace is the namespace that SlimFaas runs in, or empty if the orchestrator has only one. Set it
	// before the first worker.
	Namespace string

	now func() time.Time
	log *slog.Logger

	mu                        sync.Mutex
	byKey                     map[string]*Function
	deleted                   map[string]*Function // see Snapshot.Deleted
	workerFunctions           map[string]*Function // functions with connected workers, by name; nil until first reported
	workersUnknown            bool
	visibleDisconnected       map[string]*Function // the disconnected functions that are in the Snapshot
	disconnected              disconnectedFunctions
	componentAlive            map[string]bool
	helperFailures            map[string]string // see orchestrator.Component.Failure
	engineOutage, watchOutage outage
	synced                    bool
	watchConnected            bool
	watchGeneration           int
	snapshot                  *Snapshot // nil if it must be rebuilt
	// hostOwners maps each entry of SlimFaas/Host to its function, and portOwners each edge port, as of the last
	// Snapshot.
	hostOwners    map[string]string
	portOwners    map[int]string
	vacantHosts   []string
	reservedHosts reservedHosts
	watchers      []notify.Signal
	// formerReplicas identifies the replicas of deleted workloads whose annotations are not known.
	formerReplicas map[replicaAddress]function.Trust

	pauses       pauseState
	pausesReadAt time.Time
	namespaces   namespaceState
}

var _ orchestrator.Sink = (*Set)(nil)

// New returns an empty Set.
func New(now func() time.Time, log *slog.Logger) *Set {
	return &Set{
		now:            now,
		log:            log,
		byKey:          map[string]*Function{},
		deleted:        map[string]*Function{},
		componentAlive: map[string]bool{},
		helperFailures: map[string]string{},
		namespaces:     namespaceState{changed: notify.NewSignal()},
	}
}

// NotifyOnChange registers a channel of capacity 1 that is signalled, without blocking, after each change.
func (s *Set) NotifyOnChange(changed notify.Signal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watchers = append(s.watchers, changed)
}

// StopNotify removes a channel given to NotifyOnChange.
func (s *Set) StopNotify(changed notify.Signal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watchers = slices.DeleteFunc(s.watchers, func(c notify.Signal) bool { return c == changed })
}

// Snapshot returns the current state of all functions.
func (s *Set) Snapshot() *Snapshot {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.snapshot == nil {
		s.snapshot = s.buildSnapshot()
	}
	return s.snapshot
}

// InheritHosts sets the owner of each host name from the previous leader's function table, so that owners
// keep their names.
func (s *Set) InheritHosts(owners map[string]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hostOwners = owners
	s.invalidateSnapshot()
}

var _ orchestrator.VacantHostSink = (*Set)(nil)

// SetVacantHosts implements orchestrator.VacantHostSink.
func (s *Set) SetVacantHosts(hosts []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.vacantHosts = hosts
	s.invalidateSnapshot()
}

func (s *Set) buildSnapshot() *Snapshot {
	snapshot := &Snapshot{
		Functions:       make(map[string]*Function, len(s.byKey)),
		ComponentAlive:  maps.Clone(s.componentAlive),
		Synced:          s.synced,
		WatchConnected:  s.watchConnected,
		WatchGeneration: s.watchGeneration,
		WorkersUnknown:  s.workersUnknown,
		pauses:          s.pauses,
		Deleted:         s.deletedFunctions(),
		VacantHosts:     s.vacantHosts,
		nameByAlias:     map[string]string{},
		sharedNamespace: s.Namespace,
	}
	for _, fn := range s.byKey {
		if fn.Namespace == s.Namespace {
			snapshot.sharedNamespace = ""
		}
		if fn.ClaimedName != "" || s.isWithheld(fn.Namespace) { // see PendingClaims and IsWithheld
			continue
		}
		if fn.Alias != "" {
			snapshot.nameByAlias[fn.Alias] = fn.Name
		}
		other := snapshot.Functions[fn.Name]
		if other == nil {
			snapshot.Functions[fn.Name] = fn
			continue
		}
		winner, loser := fn, other
		if takesPrecedence(other, fn) {
			winner = other
			loser = fn
		}
		withWarning := *winner
		withWarning.IgnoredHosts = s.HostRules.ignoredHosts(winner, loser)
		withWarning.Warnings = append(slices.Clone(winner.Warnings),
			"a "+loser.Kind+" of the same name ("+loser.Key+") is ignored: the first workload with a name takes precedence")
		snapshot.Functions[fn.Name] = &withWarning
	}
	s.addWorkerFunctions(snapshot.Functions)
	snapshot.qualifyDependencies()
	snapshot.checkGroups()
	s.hostOwners = s.HostRules.assignHosts(snapshot.Functions, s.hostOwners, s.reservedHosts)
	warnAboutUnusedAllowLists(snapshot.Functions, len(s.ServicePorts) > 0)
	s.portOwners = assignPorts(snapshot.Functions, s.portOwners, s.ServicePorts)
	return snapshot
}

// takesPrecedence reports whether a wins over b, a workload of the same name. A Deployment wins, and
// otherwise the one seen first.
func takesPrecedence(a, b *Function) bool {
	if (a.Kind == "Deployment") != (b.Kind == "Deployment") {
		return a.Kind == "Deployment"
	}
	if !a.FirstSeenAt.Equal(b.FirstSeenAt) {
		return a.FirstSeenAt.Before(b.FirstSeenAt)
	}
	return a.Key < b.Key
}

// Reset implements orchestrator.Sink.
func (s *Set) Reset(workloads []orchestrator.Workload, components []orchestrator.Component) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.byKey
	s.byKey = make(map[string]*Function, len(workloads))
	for i := range workloads {
		s.byKey[workloads[i].Key] = s.newFunction(old[workloads[i].Key], workloads[i])
	}
	s.componentAlive = make(map[string]bool, len(components))
	clear(s.helperFailures)
	s.watchOutage = outage{}
	if !slices.ContainsFunc(components, isEngine) {
		s.engineOutage = outage{}
	}
	for _, component := range components {
		s.setComponent(component)
	}
	s.synced = true
	s.watchConnected = true
	s.watchGeneration++
	s.invalidateSnapshot()
}

// WorkloadChanged implements orchestrator.Sink.
func (s *Set) WorkloadChanged(workload orchestrator.Workload) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byKey[workload.Key] = s.newFunction(s.byKey[workload.Key], workload)
	s.invalidateSnapshot()
}

// WorkloadDeleted implements orchestrator.Sink.
func (s *Set) WorkloadDeleted(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byKey, key)
	s.invalidateSnapshot()
}

// ComponentChanged implements orchestrator.Sink.
func (s *Set) ComponentChanged(component orchestrator.Component) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setComponent(component)
	s.invalidateSnapshot()
}

// WatchLost implements orchestrator.Sink. It is called when the orchestrator's watch is disconnected.
func (s *Set) WatchLost(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watchOutage.update(fmt.Sprintf("the scaler has lost its connection to the platform: %v", err), s.now())
	s.watchConnected = false
	s.invalidateSnapshot()
}

// newFunction builds the Function for a workload. old is its previous value, or nil.
func (s *Set) newFunction(old *Function, workload orchestrator.Workload) *Function {
	fn := &Function{
		Workload:              workload,
		TrustsOtherNamespaces: s.NamespacesTrustEachOther,
		namespaceSettings:     s.namespaces.settingsOf(workload.Namespace),
	}
	if old != nil {
		fn.FirstSeenAt = old.FirstSeenAt
		fn.CreatedAfterSync = old.CreatedAfterSync
		fn.ScaledFromZeroAt = old.ScaledFromZeroAt
		fn.StartedUnseenAt = old.StartedUnseenAt
		fn.KeptAwakeUntil = old.KeptAwakeUntil
		if old.isKeptAwake() && !fn.isKeptAwake() && workload.DesiredReplicas > 0 {
			fn.KeptAwakeUntil = s.now()
		}
		if old.DesiredReplicas == 0 && workload.DesiredReplicas > 0 {
			fn.ScaledFromZeroAt = s.now()
		}
		switch {
		// It has run and gone back to sleep, so DeployedAt is left at zero.
		case old.DesiredReplicas > 0 && workload.DesiredReplicas == 0:
		case workload.DesiredReplicas == 0 && old.TemplateHash != workload.TemplateHash:
			fn.DeployedAt = s.now()
		default:
			fn.DeployedAt = old.DeployedAt
		}
		hasSameSpec := maps.Equal(old.Annotations, workload.Annotations) && old.AddedHost == workload.AddedHost &&
			fn.hasSameNamespaceSettings(old)
		if hasSameSpec && slices.Equal(old.Workload.SetupErrors, workload.SetupErrors) {
			fn.Spec = old.Spec
			fn.ConfigErrors = old.ConfigErrors
			fn.Warnings = old.Warnings
			fn.Origins = old.Origins
			return fn
		}
	} else {
		fn.FirstSeenAt, fn.CreatedAfterSync = s.now(), s.synced
		fn.StartedUnseenAt = latestStart(workload.Replicas, fn.FirstSeenAt)
	}
	own := fn.ownAnnotations()
	merged, origins := fn.namespaceSettings.WithDefaults(own)
	fn.Origins = origins
	spec, problems := function.Parse(workload.Name, merged)
	spec.SetAddedHost(workload.AddedHost, workload.Annotations)
	fn.Spec = &spec
	fn.ConfigErrors = slices.Concat(problems.Strings(), workload.SetupErrors)
	fn.Warnings = function.Warnings(workload.Name, own) // those of a default are reported on the Namespace
	for _, problem := range fn.ConfigErrors {
		s.log.Error("invalid function configuration", "fn", workload.Name, "problem", problem)
	}
	for _, warning := range fn.Warnings {
		s.log.Warn("function configuration warning", "fn", workload.Name, "warning", warning)
	}
	return fn
}

// latestStart returns when the newest of the replicas started, or zero. The result is never after now, although the
// orchestrator's clock may be ahead.
func latestStart(replicas []orchestrator.Replica, now time.Time) (latest time.Time) {
	for i := range replicas {
		if replicas[i].StartedAt.After(latest) {
			latest = replicas[i].StartedAt
		}
	}
	if latest.After(now) {
		return now
	}
	return latest
}

// invalidateSnapshot discards the cached Snapshot and notifies the watchers. The caller holds mu.
func (s *Set) invalidateSnapshot() {
	s.snapshot = nil
	for _, watcher := range s.watchers {
		watcher.Send()
	}
}
