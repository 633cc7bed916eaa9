package ledger

import (
	"fmt"
	"log/slog"
	"reflect"

	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxReplicas is the largest replica count that a request may ask for.
const maxReplicas = 1024

// Functions holds the published state of an agent's functions and of the SlimFaas components that it runs.
type Functions struct {
	eventLog
	workloads  map[string]wire.LocalWorkload
	components map[string]wire.LocalComponent
}

// NewFunctions returns an empty ledger. Its first event has revision lastRevision+1.
func NewFunctions(log *slog.Logger, lastRevision uint64) *Functions {
	return &Functions{
		eventLog:   newEventLog(log, lastRevision),
		workloads:  map[string]wire.LocalWorkload{},
		components: map[string]wire.LocalComponent{},
	}
}

// Publish records the complete state of a function and reports whether it changed. Watchers are notified only
// of changes. Publish sets state.Revision to the revision of the event that last changed Wanted. The caller
// must not modify the state's maps and slices afterwards.
func (f *Functions) Publish(state wire.LocalWorkload) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	before, known := f.workloads[state.Name]
	state.Revision = before.Revision
	if !known || state.Wanted != before.Wanted {
		state.Revision = f.revision + 1
	} else if reflect.DeepEqual(state, before) {
		return false
	}
	f.workloads[state.Name] = state
	f.broadcast(workloadEvent(state))
	return true
}

// Delete removes a function and notifies watchers. It does nothing if the function is unknown.
func (f *Functions) Delete(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, known := f.workloads[name]; known {
		delete(f.workloads, name)
		f.broadcast(wire.LocalEvent{Type: wire.LocalEventDeleted, Name: name})
	}
}

// PublishComponent records the state of an edge, a queue node or a scaler.
func (f *Functions) PublishComponent(state wire.LocalComponent) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.components[state.Name] = state
	f.broadcast(componentEvent(state))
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

// Scaled returns the response to a scale or wake request for a function. It is also sent if the request is
// rejected.
func (f *Functions) Scaled(name string) wire.LocalScaled {
	state := f.Workload(name)
	return wire.LocalScaled{Wanted: state.Wanted, Revision: state.Revision}
}

// AdmitScale checks a scale request against the epoch and the function's revision. change reports whether the
// agent must change the replica count.
func (f *Functions) AdmitScale(s wire.LocalScale) (change bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	state, known := f.workloads[s.Function]
	if !known {
		return false, fmt.Errorf("scaling %q: %w", s.Function, localapi.ErrUnknown)
	}
	if err := f.checkEpoch("scaling", s.Function, s.Epoch); err != nil {
		return false, err
	}
	switch {
	case s.Replicas < 0 || s.Replicas > maxReplicas:
		return false, fmt.Errorf("scaling %s to %d replicas: %w: 0–%d",
			s.Function, s.Replicas, localapi.ErrInvalid, maxReplicas)
	case state.Fixed:
		return false, fmt.Errorf("scaling %s: %w: debugUrl gives it one replica that is never scaled",
			s.Function, localapi.ErrInvalid)
	case s.IfRevision != state.Revision:
		return false, conflictError("scaling", state, s.IfRevision)
	}
	return s.Replicas != state.Wanted, nil
}

// AdmitWake checks a wake request against the function's revision. asleep reports whether the agent must
// start replicas. Waking a function that has replicas succeeds whatever the revision.
func (f *Functions) AdmitWake(s wire.LocalWake) (asleep bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	state, known := f.workloads[s.Function]
	switch {
	case !known:
		return false, fmt.Errorf("waking %q: %w", s.Function, localapi.ErrUnknown)
	case state.Wanted > 0:
		return false, nil
	case s.IfRevision != 0 && s.IfRevision != state.Revision:
		return false, conflictError("waking", state, s.IfRevision)
	}
	return true, nil
}

func conflictError(action string, state wire.LocalWorkload, expected uint64) error {
	return fmt.Errorf("%s %s if its revision is %d: %w (%d)",
		action, state.Name, expected, localapi.ErrConflict, state.Revision)
}

// Watch starts a watch of functions and components. Call Unwatch to end it.
func (f *Functions) Watch() *localapi.Watcher {
	f.mu.Lock()
	defer f.mu.Unlock()
	var all []wire.LocalEvent
	for _, state := range sortedByKey(f.workloads) {
		all = append(all, workloadEvent(state))
	}
	for _, state := range sortedByKey(f.components) {
		all = append(all, componentEvent(state))
	}
	return f.addWatcher(all)
}

func workloadEvent(state wire.LocalWorkload) wire.LocalEvent {
	return wire.LocalEvent{Type: wire.LocalEventWorkload, Name: state.Name, Workload: &state}
}

func componentEvent(state wire.LocalComponent) wire.LocalEvent {
	return wire.LocalEvent{Type: wire.LocalEventComponent, Component: &state}
}
