// Package workload keeps the newest view of the orchestrator, with every workload's annotations read once.
package workload

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/notify"
)

// Function is one workload with its specification. Values are never changed once they can be seen.
type Function struct {
	orchestrator.Workload
	Spec     *function.Specification // never nil; with Problems it holds what could be read
	Problems []string                // of its annotations, and those that the orchestrator told
	Warnings []string                // of its annotations
	// Seen is when this scaler first saw it.
	Seen time.Time
	// Raised is when this scaler last saw it raised from 0, by whomever. Zero: never.
	Raised time.Time
	// Deployed is when its pod template changed while it slept. It is zero again once it has run and gone back to sleep.
	Deployed time.Time
	// TrustsOtherNamespaces: replicas of other namespaces are internal callers of it, too.
	TrustsOtherNamespaces bool
	// Appeared: it was not there before; otherwise it existed when this scaler first looked.
	Appeared bool
}

// born is when the workload was made, as far as the orchestrator tells; else when it was first seen.
func (f *Function) born() time.Time {
	if f.Created.IsZero() {
		return f.Seen
	}
	return f.Created
}

// Ready counts the replicas the orchestrator calls ready.
func (f *Function) Ready() int { return f.count(orchestrator.Ready) }

// Count counts the replicas in any of the phases.
func (f *Function) count(phases ...orchestrator.Phase) int {
	n := 0
	for i := range f.Replicas {
		if slices.Contains(phases, f.Replicas[i].Phase) {
			n++
		}
	}
	return n
}

// Left counts the replicas that have not ended, those that are ending included.
func (f *Function) Left() int {
	n := 0
	for i := range f.Replicas {
		if r := &f.Replicas[i]; r.Phase != orchestrator.Gone || r.Host != "" {
			n++
		}
	}
	return n
}

// StartFailure says why a replica cannot be placed; empty: none is refused.
func (f *Function) StartFailure() string {
	for i := range f.Replicas {
		if f.Replicas[i].Unplaced {
			return cmp.Or(f.Replicas[i].Detail, "it cannot be placed")
		}
	}
	return ""
}

// View is everything at one moment. Never changed.
type View struct {
	Functions  map[string]*Function // by name; of two with one name the Deployment, else the older
	Components map[string]bool      // our own processes: alive or not
	Synced     bool                 // everything was seen at least once
	Current    bool                 // the orchestrator is being watched now
	Connected  int                  // how often the watch has begun; 0: never

	pauses pauses
}

// Set is an orchestrator.Sink.
type Set struct {
	// Hosts says who may use which host names. Set it before the first View.
	Hosts HostRules
	// NamespacesTrustEachOther: replicas are internal callers of functions in every namespace. Set it before the first workload.
	NamespacesTrustEachOther bool
	// Namespace is that of SlimFaas. Empty: the orchestrator has a single namespace. Set it before the first worker.
	Namespace string

	now func() time.Time
	log *slog.Logger

	mu         sync.Mutex
	byKey      map[string]*Function
	workers    map[string]*Function // the functions of workers, by name; nil: nobody has told of them
	components map[string]bool
	synced     bool
	current    bool
	resets     int
	view       *View // nil: to be built
	// hostOwners are the functions that have host names of their own, by host name, as of the last view.
	hostOwners map[string]string
	watchers   []notify.Signal

	pauses       pauses
	pausesReadAt time.Time
}

var _ orchestrator.Sink = (*Set)(nil)

// New makes an empty workload.
func New(now func() time.Time, log *slog.Logger) *Set {
	return &Set{now: now, log: log, byKey: map[string]*Function{}, components: map[string]bool{}}
}

// Notify adds a channel of capacity 1 that gets a token after each change. A full channel is left as it is.
func (f *Set) Notify(changed notify.Signal) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.watchers = append(f.watchers, changed)
}

// Forget removes a channel given to Notify.
func (f *Set) Forget(changed notify.Signal) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.watchers = slices.DeleteFunc(f.watchers, func(c notify.Signal) bool { return c == changed })
}

// View is the newest view.
func (f *Set) View() *View {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.view == nil {
		f.view = f.build()
	}
	return f.view
}

// InheritHosts says which function had which host name under the leader before: it keeps the name.
func (f *Set) InheritHosts(owners map[string]string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hostOwners, f.view = owners, nil
}

func (f *Set) build() *View {
	view := &View{
		Functions: make(map[string]*Function, len(f.byKey)), Components: maps.Clone(f.components), Synced: f.synced, Current: f.current, Connected: f.resets,
		pauses: f.pauses,
	}
	for _, one := range f.byKey {
		other := view.Functions[one.Name]
		if other == nil {
			view.Functions[one.Name] = one
			continue
		}
		winner, loser := one, other
		if before(other, one) {
			winner, loser = other, one
		}
		marked := *winner
		marked.Warnings = append(slices.Clone(winner.Warnings),
			"a "+loser.Kind+" of the same name ("+loser.Key+") is ignored: the first of a name counts")
		view.Functions[one.Name] = &marked
	}
	f.addWorkers(view.Functions)
	view.qualifyDependencies()
	f.hostOwners = f.Hosts.assignHosts(view.Functions, f.hostOwners)
	return view
}

// before says which of two workloads of one name counts.
func before(a, b *Function) bool {
	if (a.Kind == "Deployment") != (b.Kind == "Deployment") {
		return a.Kind == "Deployment"
	}
	if !a.Seen.Equal(b.Seen) {
		return a.Seen.Before(b.Seen)
	}
	return a.Key < b.Key
}

// Reset implements orchestrator.Sink.
func (f *Set) Reset(workloads []orchestrator.Workload, components []orchestrator.Component) {
	f.mu.Lock()
	defer f.mu.Unlock()
	old := f.byKey
	f.byKey = make(map[string]*Function, len(workloads))
	for i := range workloads {
		f.byKey[workloads[i].Key] = f.read(old[workloads[i].Key], workloads[i])
	}
	f.components = make(map[string]bool, len(components))
	for _, component := range components {
		f.components[component.Name] = component.Alive
	}
	f.synced, f.current = true, true
	f.resets++
	f.changed()
}

// Workload implements orchestrator.Sink.
func (f *Set) Workload(workload orchestrator.Workload) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.byKey[workload.Key] = f.read(f.byKey[workload.Key], workload)
	f.changed()
}

// Deleted implements orchestrator.Sink.
func (f *Set) Deleted(key string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.byKey, key)
	f.changed()
}

// Component implements orchestrator.Sink.
func (f *Set) Component(component orchestrator.Component) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.components[component.Name] = component.Alive
	f.changed()
}

// Lost implements orchestrator.Sink.
func (f *Set) Lost(error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.current = false
	f.changed()
}

// read makes a Function of a workload; old is what was known of it, nil: nothing.
func (f *Set) read(old *Function, workload orchestrator.Workload) *Function {
	one := &Function{Workload: workload, TrustsOtherNamespaces: f.NamespacesTrustEachOther}
	if old != nil {
		one.Seen, one.Appeared, one.Raised = old.Seen, old.Appeared, old.Raised
		if old.Wanted == 0 && workload.Wanted > 0 {
			one.Raised = f.now()
		}
		switch {
		case old.Wanted > 0 && workload.Wanted == 0:
		case workload.Wanted == 0 && old.TemplateHash != workload.TemplateHash:
			one.Deployed = f.now()
		default:
			one.Deployed = old.Deployed
		}
		if maps.Equal(old.Annotations, workload.Annotations) && slices.Equal(old.Workload.Problems, workload.Problems) {
			one.Spec, one.Problems, one.Warnings = old.Spec, old.Problems, old.Warnings
			return one
		}
	} else {
		one.Seen, one.Appeared = f.now(), f.synced
	}
	spec, problems := function.Parse(workload.Name, workload.Annotations)
	one.Spec = &spec
	one.Problems = slices.Concat(problems.Strings(), workload.Problems)
	one.Warnings = function.Warnings(workload.Name, workload.Annotations)
	for _, problem := range one.Problems {
		f.log.Error("a function is broken", "fn", workload.Name, "problem", problem)
	}
	for _, warning := range one.Warnings {
		f.log.Warn("an annotation will not do what it seems to", "fn", workload.Name, "warning", warning)
	}
	return one
}

// changed throws the view away and tells everybody. The caller holds mu.
func (f *Set) changed() {
	f.view = nil
	for _, watcher := range f.watchers {
		watcher.Send()
	}
}
