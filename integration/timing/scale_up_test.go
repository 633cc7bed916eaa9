//go:build timing

package timing

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// TestTimingGrowth raises a function's concurrent calls from 4 to 40, on two edges, and measures how long it
// takes until more replicas are requested. It does so for ten functions in turn. An eleventh function in
// Suggest mode gets the same load as the first and must not be scaled.
func TestTimingGrowth(t *testing.T) {
	const functions, edges, lowLoad, highLoad = 10, 2, 4, 40
	const rules = `{"ReplicaMax":10,"Target":{"Concurrency":8}%s}`
	rec := harness.NewRecords(t)
	list := []harness.Function{
		{Name: "suggests", Annotations: map[string]string{"Scale": fmt.Sprintf(rules, `,"Mode":"Suggest"`)}},
	}
	for i := range functions {
		list = append(list, harness.Function{
			Name: fmt.Sprintf("grows%d", i), Annotations: map[string]string{"Scale": fmt.Sprintf(rules, "")},
		})
	}
	c := cluster.Start(t, cluster.Options{Edges: edges, Functions: rec.FunctionsYAML(list...)})
	var pools []*harness.CallerPool
	for _, f := range list {
		pools = append(pools, harness.NewCallerPool(c, edges, f.Name, 500))
		pools[len(pools)-1].Resize(lowLoad)
	}
	for _, f := range list {
		c.Eventually(60*time.Second, f.Name+" has a known load", func() error {
			explanation, err := harness.ExplainScaling(c, 0, f.Name)
			if err == nil && (explanation.Scaling.Signals[0].Unknown != "" || explanation.Replicas.Wanted != 1) {
				err = fmt.Errorf("%+v", explanation)
			}
			return err
		})
	}
	var took []time.Duration
	for i, f := range list[1:] {
		start := time.Now()
		pools[i+1].Resize(highLoad)
		if i == 0 {
			pools[0].Resize(highLoad)
		}
		err := testkit.Poll(t.Context(), 20*time.Second, 2*time.Millisecond, func() error {
			if c.Replicas(f.Name) == 1 {
				return harness.ErrConditionNotMet
			}
			return nil
		})
		if err != nil {
			explanation, err := harness.ExplainScaling(c, 0, f.Name)
			t.Fatalf("%s has one replica for %d calls: %+v %v", f.Name, highLoad, explanation, err)
		}
		took = append(took, time.Since(start))
		if i > 0 {
			pools[i+1].Resize(0)
		}
	}
	c.Eventually(20*time.Second, "the suggestion matches the function that really scales", func() error {
		suggests, err := harness.ExplainScaling(c, 0, "suggests")
		if err != nil {
			return err
		}
		acts, err := harness.ExplainScaling(c, 0, "grows0")
		if n := acts.Replicas.Wanted; err == nil &&
			(n < highLoad/8 || max(n-suggests.Scaling.Replicas, suggests.Scaling.Replicas-n) > 1) {
			err = fmt.Errorf("it suggests %+v\nthe other does %+v", suggests, acts)
		}
		return err
	})
	for _, line := range strings.Split(c.Log("scaler-0"), "\n") {
		if strings.Contains(line, "fn=suggests") && strings.Contains(line, "msg=scaling") {
			t.Errorf("the function that only suggests was scaled: %s", line)
		}
	}
	for i, f := range list {
		pools[i].StopAndCheck(t, f.Name)
	}
	slices.Sort(took)
	median, worst := took[len(took)/2], took[len(took)-1]
	t.Logf("figure growth_asked median=%v max=%v n=%d",
		median.Round(time.Millisecond), worst.Round(time.Millisecond), len(took))
	if median > 1500*time.Millisecond || worst > 3*time.Second {
		t.Errorf("more replicas are asked for after %v (median, want ≤ 1.5 s) and %v (worst, want ≤ 3 s)", median, worst)
	}
}
