package controller_test

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// Every function has eight open calls. Those with an invalid rule keep their replicas and explain the
// problem, while the valid one scales up.
func TestInvalidScaleRuleAffectsOnlyItsFunction(t *testing.T) {
	t.Parallel()
	runWithFixture(t, []string{"edge-0"}, func(fx *fixture) {
		bad := map[string]string{ // rule to expected problem text
			`{"Target":{"Concurrency":0}}`:                                   "Target.Concurrency",
			`{"Target":{"Concurrency":-1}}`:                                  "Target.Concurrency",
			`{"Target":{"Concurrency":1e999}}`:                               "Target.Concurrency",
			`{"ReplicaMax":1,"Target":{"Concurrency":1}}`:                    "ReplicaMax",
			`{"Target":{"Concurrency":1}`:                                    "SlimFaas/Scale",
			`{"ReplicaMax":99999999999999999999,"Target":{"Concurrency":1}}`: "ReplicaMax",
		}
		names := map[string]string{}
		add := func(name, rule string) {
			fx.orchestrator.Add(name, map[string]string{"SlimFaas/ReplicasMin": "2", "SlimFaas/Scale": rule})
			fx.scaleDirectly(name, 2)
		}
		for rule := range bad {
			names[rule] = fmt.Sprintf("bad-%d", len(names))
			add(names[rule], rule)
		}
		add("vast", `{"Target":{"Concurrency":1e308}}`)
		add("good", `{"Target":{"Concurrency":1}}`)
		_ = fx.lead(1, func() {
			fx.edges[0].addCalls("vast", "vast-0", 8)
			fx.edges[0].addCalls("good", "good-0", 8)
			for _, name := range names {
				fx.edges[0].addCalls(name, name+"-0", 8)
			}
			fx.waitUntil("the good one grows", 20*time.Second, func() bool { return fx.wanted("good") == 8 })
			fx.sleep(2 * time.Minute)
			for rule, want := range bad {
				e := fx.explain(names[rule])
				if fx.wanted(names[rule]) != 2 || !strings.Contains(strings.Join(e.Problems, "\n"), want) {
					t.Errorf("%s: %d replicas, %+v", rule, fx.wanted(names[rule]), e)
				}
			}
			if fx.wanted("vast") != 2 || fx.wanted("good") != 8 {
				t.Errorf("vast has %d replicas, good has %d", fx.wanted("vast"), fx.wanted("good"))
			}
		})
	})
}
