package dockeragent

import (
	"strings"
	"testing"

	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/orchestratortest"
)

func TestServiceThatDependsOnFunctionIsWarnedAbout(t *testing.T) {
	env := newEngineEnv(t)
	env.createFunction("redis", map[string]string{composeProject: env.namespace, composeService: "redis"}, nil)
	createServiceDependingOnRedis := func(service string) string {
		return env.createFunction(service, map[string]string{
			labelFunction: "false", composeProject: env.namespace, composeService: service,
			composeDependsOn: "redis:service_started:false",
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
	must[client.ContainerRemoveResult](t)(env.engine.api().ContainerRemove(t.Context(), preexistingID,
		client.ContainerRemoveOptions{}))
	recorder.WaitForWorkload(t, "redis", "no warning about a removed service", func(w orchestrator.Workload) bool {
		return !warnsAbout("early")(w)
	})
}
