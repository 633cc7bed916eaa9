package dockeragent

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/orchestratortest"
)

func TestServiceThatDependsOnFunctionIsWarnedAbout(t *testing.T) {
	env := newEngineEnv(t)
	env.createFunction("redis", map[string]string{compose.LabelProject: env.namespace, compose.LabelService: "redis"}, nil)
	createServiceDependingOnRedis := func(service string) string {
		return env.createFunction(service, map[string]string{
			label.Function: "false", compose.LabelProject: env.namespace, compose.LabelService: service,
			compose.LabelDependsOn: "redis:service_started:false",
		}, nil)
	}
	warnsAbout := func(service string) func(orchestrator.Workload) bool {
		return func(w orchestrator.Workload) bool {
			return strings.Contains(strings.Join(w.DriverWarnings, "\n"), "service "+service+" depends on it")
		}
	}
	preexistingID := createServiceDependingOnRedis("early")
	env.startAgent()
	agentClient, _ := env.connectScaler()
	recorder := orchestratortest.StartRecorder(t, agentClient)
	recorder.WaitForWorkload(t, "redis", "a warning about a listed service", warnsAbout("early"))
	createServiceDependingOnRedis("late")
	recorder.WaitForWorkload(t, "redis", "a warning about a new service", warnsAbout("late"))
	must[client.ContainerRemoveResult](t)(env.engine.API().ContainerRemove(t.Context(), preexistingID,
		client.ContainerRemoveOptions{}))
	recorder.WaitForWorkload(t, "redis", "no warning about a removed service", func(w orchestrator.Workload) bool {
		return !warnsAbout("early")(w)
	})
}

func TestSyncInspectsServiceThatMayHaveChanged(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		knownHealth   container.HealthStatus
		listedState   container.ContainerState
		listedNetwork string
		wantMatch     bool
	}{
		"unchanged":              {container.Healthy, container.StateRunning, "own", true},
		"exited":                 {container.Healthy, container.StateExited, "own", false},
		"perhaps healthy by now": {container.Starting, container.StateRunning, "own", false},
		"on another network":     {container.Healthy, container.StateRunning, "proxy", false},
	} {
		db := containerOnNetwork("wiki", "db", "own")
		db.State.Health = &container.Health{Status: c.knownHealth}
		networks := map[string]*network.EndpointSettings{c.listedNetwork: {}}
		listed := &container.Summary{
			State:           c.listedState,
			NetworkSettings: &container.NetworkSettingsSummary{Networks: networks},
		}
		if got := newServiceContainer(newContainerInfo(db, nil, nil)).matchesListing(listed); got != c.wantMatch {
			t.Errorf("%s: matchesListing() = %v, want %v", name, got, c.wantMatch)
		}
	}
}
