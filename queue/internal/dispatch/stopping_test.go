package dispatch

import (
	"testing"
	"time"
)

func TestCallbackOfEndedProcessIsNoWorkOfItsSuccessor(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 10, 10, "f-0")
	edge := fx.connectEdge("edge-0", 10)
	setInstance := func(instance string) {
		f := fx.functions["f"]
		f.Instances = map[string]string{"f-0": instance}
		fx.functions["f"] = f
		fx.assigner.setFunction(f, true, fx.now)
	}
	promiseCallback := func() {
		fx.acceptCall("f")
		fx.proposeUntilIdle()
		fx.respond(edge, fx.sendGrants(edge)[0], 202)
		fx.proposeUntilIdle()
	}
	expect := func(awaiting, abandoned uint64, working int) {
		t.Helper()
		d := fx.assigner.queues["f"].currentDemand(fx.now)
		if d.GetAwaiting() != awaiting {
			t.Fatalf("Awaiting = %d, want %d", d.GetAwaiting(), awaiting)
		}
		if d.GetAbandoned() != abandoned {
			t.Fatalf("Abandoned = %d, want %d", d.GetAbandoned(), abandoned)
		}
		if len(d.GetWorkingReplicas()) != working {
			t.Fatalf("WorkingReplicas = %v, want %d of them", d.GetWorkingReplicas(), working)
		}
	}
	setInstance("first")
	promiseCallback()
	expect(1, 0, 1)
	setInstance("")
	expect(1, 1, 0)
	setInstance("first") // it was only missing from the table
	expect(1, 0, 1)
	setInstance("second")
	expect(1, 1, 0)
	promiseCallback()
	expect(2, 1, 1)
	fx.advanceClock(31*time.Second, edge)
	expect(0, 0, 0)
	if left := fx.assigner.queues["f"].formerInstances; len(left) > 0 {
		t.Errorf("formerInstances after all attempts have ended = %v, want none", left)
	}
}
