package decide_test

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
)

func TestActiveFunctionIsRaisedToItsActiveMinimum(t *testing.T) {
	t.Parallel()
	recently := ago(5 * time.Second)
	called := func(f *decide.Function) { f.LastObservedActivityAt, f.LastKnownActivityAt = recently, recently }
	for name, c := range map[string]struct {
		edit         func(api, web, db *decide.Function)
		wantReplicas int
	}{
		"idle":             {func(_, _, _ *decide.Function) {}, 1},
		"a call has ended": {func(api, _, _ *decide.Function) { called(api) }, 3},
		"a wake":           {func(api, _, _ *decide.Function) { api.LastWakeRequestAt = recently }, 3},
		"a call is open, without an idle timeout": {func(api, _, _ *decide.Function) {
			api.Spec.TimeoutSecondBeforeSetReplicasMin = 0
			api.OpenCalls.InFlight = 1
		}, 3},
		"it has only become ready":  {func(api, _, _ *decide.Function) { api.ReadySince = recently }, 1},
		"a dependent was called":    {func(_, web, _ *decide.Function) { called(web) }, 3},
		"a dependent is only awake": {func(_, web, _ *decide.Function) { web.DesiredReplicas = 1 }, 1},
		"it was raised, and a dependent is only awake": {func(api, web, _ *decide.Function) {
			api.DesiredReplicas = 3
			web.DesiredReplicas = 1
			web.ExistingReplicas = 1
		}, 1},
		"it was raised, and a dependent has an open call": {func(api, web, _ *decide.Function) {
			api.DesiredReplicas = 3
			web.DesiredReplicas = 1
			web.OpenCalls.InFlight = 1
		}, 3},
		"it has more": {func(api, _, _ *decide.Function) {
			called(api)
			api.DesiredReplicas = 4
		}, 4},
		"its dependency is starting": {func(api, _, db *decide.Function) {
			called(api)
			db.ReadyReplicas = 0
		}, 1},
		"an operator's count": {func(api, _, _ *decide.Function) {
			called(api)
			api.ReplicaOverride = &decide.Override{Replicas: 1, ExpiresAt: noon.Add(time.Hour)}
		}, 1},
		"another autoscaler": {func(api, _, _ *decide.Function) {
			called(api)
			api.ExternalAutoscaler = "an HPA"
		}, 1},
		"its user has stopped a replica": {func(api, _, _ *decide.Function) {
			called(api)
			api.StoppedByUser = true
		}, 1},
		"it was deployed together with its dependent": {func(api, web, _ *decide.Function) {
			for _, f := range []*decide.Function{api, web} {
				f.Spec.WakeOnDeploy = true
				f.DeployedAt = recently
			}
		}, 1},
	} {
		db := newFunction("db", func(f *decide.Function) { f.DesiredReplicas, f.ReadyReplicas = 1, 1 })
		web := newFunction("web", func(f *decide.Function) { f.Spec.DependsOn = []string{"api"} })
		api := newFunction("api", func(f *decide.Function) {
			f.Spec.ReplicasMin = 1
			f.Spec.ReplicasAtStart = 3
			f.Spec.DependsOn = []string{"db"}
			f.DesiredReplicas = 1
			f.ReadyReplicas = 1
		})
		c.edit(api, web, db)
		if d := decide.NewEvaluator(noon, []*decide.Function{api, db, web}).Decide(api); d.Replicas != c.wantReplicas {
			t.Errorf("%s: Replicas = %d (%s), want %d", name, d.Replicas, d.Reason, c.wantReplicas)
		}
	}
}
