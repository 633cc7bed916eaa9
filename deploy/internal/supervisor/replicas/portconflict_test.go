package replicas

import (
	"testing"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestExitedReplicaHoldsNoPort(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t, func(f *manifest.Function, _ *Options) { f.Spec.ReplicasMin = 1 })
	fixture.waitFor("ready", exactlyReady("0"))
	fleet, names := fixture.fleet, []string{fixture.functionName}
	port := fixture.state.Replicas[0].Port
	if !fleet.HoldsPort(names, port) {
		t.Errorf("HoldsPort(%d) while the replica runs = false, want true", port)
	}

	// Only the status records an exit. The process now stands for another program that got the same PID and port.
	w := fleet.workloads[fixture.functionName]
	fleet.updateReplica(w, w.replicas[0], func(status *wire.LocalReplica) {
		status.State = wire.LocalBackoff
		status.PID = 0
		status.Port = 0
	})
	if fleet.HoldsPort(names, port) {
		t.Errorf("HoldsPort(%d) after the replica exited = true, want false", port)
	}
}
