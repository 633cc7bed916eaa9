package dockeragent

import (
	"strings"
	"testing"

	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/orchestratortest"
)

func TestServiceThatDependsOnFunctionIsWarnedAbout(t *testing.T) {
	g := newGround(t)
	g.create("redis", map[string]string{composeProject: g.space, composeService: "redis"}, nil)
	dependent := func(service string) string {
		return g.create(service, map[string]string{
			labelFunction: "false", composeProject: g.space, composeService: service, composeDepends: "redis:service_started:false",
		}, nil)
	}
	warnsOf := func(service string) func(orchestrator.Workload) bool {
		return func(w orchestrator.Workload) bool {
			return strings.Contains(strings.Join(w.Notes, "\n"), "service "+service+" depends on it")
		}
	}
	early := dependent("early")
	g.drive()
	scaler, _ := g.scaler()
	seen := orchestratortest.Watch(t, scaler)
	seen.Wait(t, "redis", "a warning about a listed service", warnsOf("early"))
	dependent("late")
	seen.Wait(t, "redis", "a warning about a new service", warnsOf("late"))
	must[client.ContainerRemoveResult](t)(g.engine.api().ContainerRemove(t.Context(), early, client.ContainerRemoveOptions{}))
	seen.Wait(t, "redis", "no warning about a removed service", func(w orchestrator.Workload) bool { return !warnsOf("early")(w) })
}
