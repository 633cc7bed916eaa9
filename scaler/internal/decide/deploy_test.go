package decide_test

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
)

func TestWakeOnDeployStartsOneReplica(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		edit         func(*decide.Function)
		wantReplicas int
	}{
		"template changed while asleep": {func(*decide.Function) {}, 1},
		"without the annotation":        {func(f *decide.Function) { f.Spec.WakeOnDeploy = false }, 0},
		"paused":                        {func(f *decide.Function) { f.Paused = true }, 0},
		"template changed an hour ago":  {func(f *decide.Function) { f.DeployedAt = ago(time.Hour) }, 0},
		"verification replica is starting": {func(f *decide.Function) {
			f.DesiredReplicas, f.DiscoveredOrStartedAt = 1, ago(time.Minute)
		}, 1},
		"a call scales up to ReplicasAtStart": {func(f *decide.Function) {
			f.DesiredReplicas = 1
			f.ReadyReplicas = 1
			f.OpenCalls.InFlight = 1
		}, 3},
		"sleeps again after the idle timeout": {func(f *decide.Function) {
			f.DesiredReplicas, f.ReadyReplicas, f.ReadySince = 1, 1, ago(time.Minute)
		}, 0},
	} {
		f := newFunction("api", func(f *decide.Function) {
			f.Spec.WakeOnDeploy, f.Spec.ReplicasAtStart, f.DeployedAt = true, 3, ago(time.Second)
			c.edit(f)
		})
		if d := decide.NewEvaluator(noon, []*decide.Function{f}).Decide(f); d.Replicas != c.wantReplicas {
			t.Errorf("%s: Replicas = %d (%s), want %d", name, d.Replicas, d.Reason, c.wantReplicas)
		}
	}
}
