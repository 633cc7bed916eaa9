package agentstate

import (
	"errors"
	"testing"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestFunctionsWatchSendsStateThenChanges(t *testing.T) {
	t.Parallel()
	f := NewFunctions(discardLog, 100)
	f.PublishComponent(wire.LocalComponent{Name: "edge-0"})
	f.Publish(wire.LocalWorkload{Name: "b"})
	f.Publish(wire.LocalWorkload{Name: "a"})
	w := f.Watch()
	// "part" is the event type for a SlimFaas component.
	expectEvents(t, w, "103 workload a", "103 workload b", "103 part", "103 synced")
	if f.Publish(wire.LocalWorkload{Name: "a"}) || !f.Publish(wire.LocalWorkload{Name: "a", RanToCompletion: true}) {
		t.Error("Publish must report true only for a changed state")
	}
	f.Delete("b")
	f.Delete("b")
	expectEvents(t, w, "104 workload a", "105 deleted b")
	if all := f.Workloads(); len(all) != 1 || !all[0].RanToCompletion || len(f.Components()) != 1 || f.Revision() != 105 {
		t.Errorf("at revision %d the ledger has %+v and %+v", f.Revision(), all, f.Components())
	}
}

func TestFunctionRevisionChangesOnlyWithWanted(t *testing.T) {
	t.Parallel()
	f := NewFunctions(discardLog, 0)
	publish := func(state wire.LocalWorkload, revision uint64) {
		t.Helper()
		state.Name = "a"
		f.Publish(state)
		want := wire.LocalScaled{DesiredReplicas: state.DesiredReplicas, Revision: revision}
		if got := f.ScaleResponse("a"); got != want {
			t.Errorf("after %+v: got %+v, want revision %d", state, got, revision)
		}
	}
	publish(wire.LocalWorkload{}, 1)
	publish(wire.LocalWorkload{DesiredReplicas: 1}, 2)
	publish(wire.LocalWorkload{DesiredReplicas: 1, Replicas: []wire.LocalReplica{{Name: "a-0"}}}, 2)
	publish(wire.LocalWorkload{}, 4)
	f.Delete("a")
	publish(wire.LocalWorkload{}, 6) // a request for the deleted function must not match the new one
}

// newFunctionsFixture returns the functions "asleep", "awake" and "fixed" (which cannot be scaled) at
// revisions 1, 2 and 3.
func newFunctionsFixture() *Functions {
	f := NewFunctions(discardLog, 0)
	f.Publish(wire.LocalWorkload{Name: "asleep"})
	f.Publish(wire.LocalWorkload{Name: "awake", DesiredReplicas: 2})
	f.Publish(wire.LocalWorkload{Name: "fixed", DesiredReplicas: 1, ExternallyManaged: true})
	return f
}

func TestAdmitScaleChecksEpochAndRevision(t *testing.T) {
	t.Parallel()
	f := newFunctionsFixture()
	for _, step := range []struct {
		description, function string
		replicas              int
		epoch, revision       uint64
		wantScale             bool
		err                   error
	}{
		{"scale down", "awake", 0, 7, 2, true, nil},
		{"unchanged count", "awake", 2, 7, 2, false, nil},
		{"maximum count", "awake", 1024, 7, 2, true, nil},
		{"too many", "awake", 1025, 7, 2, false, agentapi.ErrInvalid},
		{"negative", "awake", -1, 7, 2, false, agentapi.ErrInvalid},
		{"fixed", "fixed", 0, 7, 3, false, agentapi.ErrInvalid},
		{"unknown", "nobody", 1, 7, 0, false, agentapi.ErrUnknownFunction},
		{"no revision", "awake", 0, 7, 0, false, agentapi.ErrConflict},
		{"an older epoch, for another function", "asleep", 1, 6, 1, false, agentapi.ErrStaleEpoch},
		{"a newer epoch and another revision", "awake", 0, 9, 1, false, agentapi.ErrConflict},
		{"a rejected request has still raised the epoch", "awake", 0, 8, 2, false, agentapi.ErrStaleEpoch},
	} {
		change, err := f.AdmitScale(wire.LocalScale{
			Function:   step.function,
			Replicas:   step.replicas,
			Epoch:      step.epoch,
			IfRevision: step.revision,
		})
		if change != step.wantScale || !errors.Is(err, step.err) {
			t.Errorf("%s: %v, %v; want %v, %v", step.description, change, err, step.wantScale, step.err)
		}
	}
}

func TestAdmitWakeStartsOnlySleepingFunctions(t *testing.T) {
	t.Parallel()
	f := newFunctionsFixture()
	for request, want := range map[wire.LocalWake]struct {
		mustStart bool
		err       error
	}{
		{Function: "asleep"}:                {true, nil},
		{Function: "asleep", IfRevision: 1}: {true, nil},
		{Function: "asleep", IfRevision: 2}: {false, agentapi.ErrConflict},
		{Function: "awake", IfRevision: 1}:  {false, nil},
		{Function: "nobody"}:                {false, agentapi.ErrUnknownFunction},
	} {
		if asleep, err := f.AdmitWake(request); asleep != want.mustStart || !errors.Is(err, want.err) {
			t.Errorf("%+v: %v, %v; want %v, %v", request, asleep, err, want.mustStart, want.err)
		}
	}
}
