package dockeragent

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestUsageCoversOnlyReadyContainers(t *testing.T) {
	env := newEngineEnv(t)
	allocate100MB := func(c *container.Config, _ *container.HostConfig) { c.Env = []string{"HOLD_MB=100"} }
	env.createFunction("stops", nil, allocate100MB)
	env.createFunction("pauses", map[string]string{"SlimFaas/SleepMode": "pause"}, allocate100MB)
	env.createFunction("sleeps", nil, allocate100MB)
	env.startAgent()
	scaler, _ := env.connectScaler()
	for _, name := range []string{"stops", "pauses"} {
		if _, err := scaler.Wake(t.Context(), name, "", 1); err != nil {
			t.Fatal(err)
		}
	}
	var usageByFunction map[string]orchestrator.Resources
	testkit.Eventually(t, time.Minute, "both were measured twice", func() bool {
		usage, err := scaler.Usage(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		usageByFunction = usage.PerReplica
		return len(usageByFunction) >= 2 && usageByFunction["stops"].Cores >= 0 && usageByFunction["pauses"].Cores >= 0
	})
	t.Logf("figure containers that hold 100 MB: %+v", usageByFunction)
	for name, resources := range usageByFunction {
		if name == "sleeps" {
			t.Errorf("usage of %s = %+v, want none for a sleeping function", name, resources)
		}
		if resources.MemoryBytes < 100e6 || resources.MemoryBytes > 120e6 {
			t.Errorf("MemoryBytes of %s = %v, want 100 to 120 MB", name, resources.MemoryBytes)
		}
		if got, want := resources.RetainsMemoryWhileAsleep, name == "pauses"; got != want {
			t.Errorf("RetainsMemoryWhileAsleep of %s = %t, want %t", name, got, want)
		}
	}
}
