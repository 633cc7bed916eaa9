package replicas

import (
	"errors"
	"sync"
	"testing"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestRemoveDrainsFunctionAndFreesItsName(t *testing.T) {
	t.Parallel()
	var other manifest.Function
	// newFixture starts a fleet with one function, which the callback copies.
	fixture := newFixture(t, func(f *manifest.Function, _ *Options) { other = *f })
	other.Name += "-other"
	if err := fixture.fleet.Add([]manifest.Function{other}); err != nil {
		t.Fatal(err)
	}
	fixture.fleet.Start() // a second Start has no effect
	if err := fixture.fleet.Add([]manifest.Function{other}); !errors.Is(err, agentapi.ErrConflict) {
		t.Errorf("added twice: %v", err)
	}
	if _, err := fixture.fleet.Wake(wire.LocalWake{Function: fixture.functionName}); err != nil {
		t.Fatal(err)
	}
	fixture.waitFor("ready", func(w wire.LocalWorkload) bool {
		return len(w.Replicas) > 0 && w.Replicas[0].State == wire.LocalReady
	})
	finishCall := holdCall(t, fixture.state.Replicas[0].Port)
	var removal sync.WaitGroup
	t.Cleanup(removal.Wait)
	removal.Go(func() {
		// Until the edges know of the removal, Status still lists the function beside the other one.
		fixture.fleet.Remove([]string{fixture.functionName}, func() {
			if _, workloads := fixture.fleet.Status(); len(workloads) != 2 {
				t.Errorf("while a function leaves, the status has %d functions", len(workloads))
			}
		})
	})
	fixture.waitFor("stopping", func(w wire.LocalWorkload) bool { return len(indexesInState(w, wire.LocalStopping)) > 0 })
	finishCall()
	removal.Wait()
	if _, workloads := fixture.fleet.Status(); len(workloads) != 1 || workloads[0].Name != other.Name {
		t.Errorf("when it has left there are %+v", workloads)
	}
	if _, err := fixture.fleet.Wake(wire.LocalWake{Function: fixture.functionName}); !errors.Is(err,
		agentapi.ErrUnknownFunction) {
		t.Errorf("waking what has left: %v", err)
	}
	other.Name = fixture.functionName
	if err := fixture.fleet.Add([]manifest.Function{other}); err != nil {
		t.Errorf("coming back: %v", err)
	}
}
