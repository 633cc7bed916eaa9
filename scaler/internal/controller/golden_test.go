package controller_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// Programs of other releases read this JSON, so the golden file may only gain fields.
func TestExplanationsMatchGoldenFile(t *testing.T) {
	t.Parallel()
	var transcript strings.Builder
	runWithFixture(t, twoEdges, func(fx *fixture) {
		record := func(title, name string) {
			text, err := json.MarshalIndent(fx.explain(name), "", "  ")
			if err != nil {
				fx.t.Fatal(err)
			}
			fmt.Fprintf(&transcript, "# %s\n%s\n", title, text)
		}
		fx.orchestrator.AddFunction("api", nil)
		fx.orchestrator.AddFunction("asleep", map[string]string{"SlimFaas/DependsOn": "api"})
		fx.orchestrator.AddFunction("broken", map[string]string{"SlimFaas/ReplicasMin": "x"})
		fx.scaleDirectly("api", 1)
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			synctest.Sleep(6300 * time.Millisecond)
			record("asleep", "asleep")
			record("invalid annotation", "broken")
			record("idle", "api")
			fx.edges[0].addCalls("api", "api-0", 1)
			fx.setOverride("api", 1, time.Minute)
			synctest.Sleep(time.Second)
			record("scaled by an operator", "api")
			fx.requestRestart("api", "")
			synctest.Sleep(time.Second)
			record("restarting", "api")
		})
	})
	testkit.CompareOutput(t, "testdata/explanations.golden", transcript.String())
}
