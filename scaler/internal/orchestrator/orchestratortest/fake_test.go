package orchestratortest_test

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/orchestratortest"
)

func TestFakeConformance(t *testing.T) {
	t.Parallel()
	orchestratortest.Run(t, func(*testing.T) orchestratortest.Fixture {
		fake := orchestratortest.NewFake()
		fake.StartupDelay = time.Millisecond
		fake.Add("single", nil)
		fake.Add("pair", map[string]string{"SlimFaas/ReplicasAtStart": "2"})
		fake.SetComponent("edge-0", true)
		return orchestratortest.Fixture{
			Orchestrator: fake, OneReplicaFunction: "single", TwoReplicaFunction: "pair", Component: "edge-0",
			InterruptWatch: fake.InterruptWatches,
		}
	})
}
