package dashboard

import (
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestStartingDependencyIsFoundThroughOthers(t *testing.T) {
	t.Parallel()
	for wanted := range int32(2) {
		c := &Collector{Functions: replica.NewSet(loadreport.NewTracker())}
		add := func(name string, wanted int32, dependsOn ...string) {
			record := &wire.FunctionRecord{Name: name, DesiredReplicas: wanted, Version: &wire.Version{Epoch: 1, Seq: 1}}
			c.Functions.Apply(record, &function.Specification{DependsOn: dependsOn})
		}
		add("web", 1, "unknown", "api")
		add("api", 0, "web", "db")
		add("db", wanted)
		web, _ := c.Functions.Get("web")
		if got := c.hasStartingDependency(web, map[string]bool{}); got != (wanted > 0) {
			t.Errorf("with %d replicas of db wanted: %t", wanted, got)
		}
	}
}
