package controller_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// Every function has eight open calls. Those with an invalid rule keep their replicas and explain the
// problem, while the valid one scales up.
func TestInvalidScaleRuleAffectsOnlyItsFunction(t *testing.T) {
	t.Parallel()
	runWithFixture(t, []string{"edge-0"}, func(fx *fixture) {
		wantProblemByRule := map[string]string{
			`{"Target":{"Concurrency":0}}`:                                   "Target.Concurrency",
			`{"Target":{"Concurrency":-1}}`:                                  "Target.Concurrency",
			`{"Target":{"Concurrency":1e999}}`:                               "Target.Concurrency",
			`{"ReplicaMax":1,"Target":{"Concurrency":1}}`:                    "ReplicaMax",
			`{"Target":{"Concurrency":1}`:                                    "SlimFaas/Scale",
			`{"ReplicaMax":99999999999999999999,"Target":{"Concurrency":1}}`: "ReplicaMax",
		}
		functionByRule := map[string]string{}
		addFunction := func(name, rule string) {
			fx.orchestrator.AddFunction(name, map[string]string{"SlimFaas/ReplicasMin": "2", "SlimFaas/Scale": rule})
			fx.scaleDirectly(name, 2)
		}
		for rule := range wantProblemByRule {
			functionByRule[rule] = fmt.Sprintf("bad-%d", len(functionByRule))
			addFunction(functionByRule[rule], rule)
		}
		addFunction("vast", `{"Target":{"Concurrency":1e308}}`)
		addFunction("good", `{"Target":{"Concurrency":1}}`)
		_ = fx.runAsLeader(1, func() {
			fx.edges[0].addCalls("vast", "vast-0", 8)
			fx.edges[0].addCalls("good", "good-0", 8)
			for _, name := range functionByRule {
				fx.edges[0].addCalls(name, name+"-0", 8)
			}
			fx.waitUntil("the good one grows", 20*time.Second, func() bool { return fx.requestedReplicas("good") == 8 })
			synctest.Sleep(2 * time.Minute)
			for rule, want := range wantProblemByRule {
				e := fx.explain(functionByRule[rule])
				if fx.requestedReplicas(functionByRule[rule]) != 2 || !strings.Contains(strings.Join(e.Problems, "\n"), want) {
					t.Errorf("%s: %d replicas, %+v", rule, fx.requestedReplicas(functionByRule[rule]), e)
				}
			}
			if fx.requestedReplicas("vast") != 2 || fx.requestedReplicas("good") != 8 {
				t.Errorf("vast has %d replicas, good has %d", fx.requestedReplicas("vast"), fx.requestedReplicas("good"))
			}
		})
	})
}
