package agentstate

import (
	"fmt"
	"log/slog"
	"reflect"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxReplicas is the largest replica count that a request may ask for.
const maxReplicas = 1024

// Functions is the versioned record (the ledger) of what an agent runs: its functions, and the SlimFaas components
// (edges, queue nodes and scalers). Scalers watch this record and send the agent scale requests. A function's state is
// called a workload.
type Functions struct {
	eventLog
	workloads  map[string]wire.LocalWorkload
	deleted    map[string]wire.LocalWorkload // removed functions whose replicas are still stopping
	components map[string]wire.LocalComponent

	vacantHosts []string
}

// NewFunctions returns an empty Functions. Each change is an event with a sequence number, its revision; the
// first has lastRevision+1.
func NewFunctions(log *slog.Logger, lastRevision uint64) *Functions {
	return &Functions{
		eventLog:   newEventLog(log, lastRevision),
		workloads:  map[string]wire.LocalWorkload{},
		deleted:    map[string]wire.LocalWorkload{},
		components: map[string]wire.LocalComponent{},
	}
}

// Publish records the complete state of a function and reports whether it changed. Watchers are notified only
// of changes. Publish sets state.Revision to the revision of the event that last changed the desired replica
// count. The caller must not modify the state's maps and slices afterwards.
func (f *Functions) Publish(state wire.LocalWorkload) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	oldState, exists := f.workloads[state.Name]
	state.Revision = oldState.Revision
	if !exists || state.DesiredReplicas != oldState.DesiredReplicas {
		state.Revision = f.lastRevision + 1
	} else if reflect.DeepEqual(state, oldState) {
		return false
	}
	f.workloads[state.Name] = state
	delete(f.deleted, state.Name)
	f.broadcast(workloadEvent(state))
	return true
}

// Delete removes a function and notifies watchers. It does nothing if the function is unknown.
func (f *Functions) Delete(name string) { f.PublishDeleted(wire.LocalWorkload{Name: name}) }

// PublishDeleted is Delete for a function whose replicas may still be stopping. They stay internal callers until a
// later call omits them. If the function has been published, it keeps the annotations that it had then.
func (f *Functions) PublishDeleted(state wire.LocalWorkload) {
	f.mu.Lock()
	defer f.mu.Unlock()
	oldState, isKnown := f.workloads[state.Name]
	if !isKnown {
		oldState, isKnown = f.deleted[state.Name]
	}
	if isKnown {
		state.Annotations = oldState.Annotations
	}
	delete(f.workloads, state.Name)
	if len(state.Replicas) > 0 {
		f.deleted[state.Name] = state
		f.broadcast(deletedEvent(state))
	} else if isKnown {
		delete(f.deleted, state.Name)
		f.broadcast(wire.LocalEvent{Type: wire.LocalEventDeleted, Name: state.Name})
	}
}

// PublishComponent records the state of an edge, a queue node or a scaler.
func (f *Functions) PublishComponent(state wire.LocalComponent) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.components[state.Name] = state
	f.broadcast(componentEvent(state))
}

// PublishVacantHosts records the host names that wait for the return of their owner. The caller must not modify hosts
// afterwards.
func (f *Functions) PublishVacantHosts(hosts []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.vacantHosts = hosts
	f.broadcast(wire.LocalEvent{Type: wire.LocalEventVacant, Hosts: hosts})
}

// Workload returns the published state of a function, or the zero value.
func (f *Functions) Workload(name string) wire.LocalWorkload {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.workloads[name]
}

// Workloads returns the published functions, sorted by name.
func (f *Functions) Workloads() []wire.LocalWorkload {
	f.mu.Lock()
	defer f.mu.Unlock()
	return sortedByKey(f.workloads)
}

// Components returns the published components, sorted by name.
func (f *Functions) Components() []wire.LocalComponent {
	f.mu.Lock()
	defer f.mu.Unlock()
	return sortedByKey(f.components)
}

// ScaleResponse returns the response to a scale or wake request for a function. It is also sent if the request is
// rejected.
func (f *Functions) ScaleResponse(name string) wire.LocalScaled {
	state := f.Workload(name)
	return wire.LocalScaled{DesiredReplicas: state.DesiredReplicas, Revision: state.Revision}
}

// AdmitScale validates a scale request. It rejects one from a deposed leader, whose epoch (leadership term)
// is outdated, and one based on an outdated revision of the function. mustScale reports whether the agent
// must change the replica count.
func (f *Functions) AdmitScale(request wire.LocalScale) (mustScale bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	state, exists := f.workloads[request.Function]
	if !exists {
		return false, fmt.Errorf("scaling %q: %w", request.Function, agentapi.ErrUnknownFunction)
	}
	if err := f.checkAndAdvanceEpoch("scaling", request.Function, request.Epoch); err != nil {
		return false, err
	}
	switch {
	case request.Replicas < 0 || request.Replicas > maxReplicas:
		return false, fmt.Errorf("scaling %s to %d replicas: %w: 0–%d",
			request.Function, request.Replicas, agentapi.ErrInvalid, maxReplicas)
	case state.ExternallyManaged: // the user runs its one replica under a debugger
		return false, fmt.Errorf("scaling %s: %w: debugUrl gives it one replica that is never scaled",
			request.Function, agentapi.ErrInvalid)
	case request.IfRevision != state.Revision:
		return false, revisionConflictError("scaling", state, request.IfRevision)
	}
	return request.Replicas != state.DesiredReplicas, nil
}

// AdmitWake checks a wake request against the function's revision. mustStart reports whether the agent must
// start replicas. Waking a function that has replicas succeeds whatever the revision.
func (f *Functions) AdmitWake(request wire.LocalWake) (mustStart bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	state, exists := f.workloads[request.Function]
	switch {
	case !exists:
		return false, fmt.Errorf("waking %q: %w", request.Function, agentapi.ErrUnknownFunction)
	case state.DesiredReplicas > 0:
		return false, nil
	case request.IfRevision != 0 && request.IfRevision != state.Revision:
		return false, revisionConflictError("waking", state, request.IfRevision)
	}
	return true, nil
}

func revisionConflictError(action string, state wire.LocalWorkload, expectedRevision uint64) error {
	return fmt.Errorf("%s %s if its revision is %d: %w (%d)",
		action, state.Name, expectedRevision, agentapi.ErrConflict, state.Revision)
}

// Watch starts a watch of functions and components. Call Unwatch to end it.
func (f *Functions) Watch() *agentapi.Watcher {
	f.mu.Lock()
	defer f.mu.Unlock()
	var initialEvents []wire.LocalEvent
	for _, state := range sortedByKey(f.workloads) {
		initialEvents = append(initialEvents, workloadEvent(state))
	}
	for _, state := range sortedByKey(f.deleted) {
		initialEvents = append(initialEvents, deletedEvent(state))
	}
	for _, state := range sortedByKey(f.components) {
		initialEvents = append(initialEvents, componentEvent(state))
	}
	if len(f.vacantHosts) > 0 {
		initialEvents = append(initialEvents, wire.LocalEvent{Type: wire.LocalEventVacant, Hosts: f.vacantHosts})
	}
	return f.addWatcher(initialEvents)
}

func workloadEvent(state wire.LocalWorkload) wire.LocalEvent {
	return wire.LocalEvent{Type: wire.LocalEventWorkload, Name: state.Name, Workload: &state}
}

func deletedEvent(state wire.LocalWorkload) wire.LocalEvent {
	return wire.LocalEvent{Type: wire.LocalEventDeleted, Name: state.Name, Workload: &state}
}

func componentEvent(state wire.LocalComponent) wire.LocalEvent {
	return wire.LocalEvent{Type: wire.LocalEventComponent, Component: &state}
}
