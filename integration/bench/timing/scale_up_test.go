//go:build timing

package timing

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// TestTimingGrowth raises a function's concurrent calls from 4 to 40, on two edges, and measures how long it
// takes until more replicas are requested. It does so for ten functions in turn. An eleventh function is in
// Suggest mode, in which the scaler only reports the count that it would choose. It gets the same load as the
// first and must not be scaled.
func TestTimingGrowth(t *testing.T) {
	const functionCount, edgeCount, lowLoad, highLoad = 10, 2, 4, 40
	const rulesFormat = `{"ReplicaMax":10,"Target":{"Concurrency":8}%s}`
	rec := harness.NewRecords(t)
	functions := []harness.Function{
		{Name: "suggests", Annotations: map[string]string{"Scale": fmt.Sprintf(rulesFormat, `,"Mode":"Suggest"`)}},
	}
	for i := range functionCount {
		functions = append(functions, harness.Function{
			Name:        fmt.Sprintf("grows%d", i),
			Annotations: map[string]string{"Scale": fmt.Sprintf(rulesFormat, "")},
		})
	}
	c := cluster.Start(t, cluster.Options{Edges: edgeCount, Functions: rec.FunctionsYAML(functions...)})
	var pools []*harness.CallerPool
	for _, f := range functions {
		pools = append(pools, harness.NewCallerPool(c, edgeCount, f.Name, 500))
		pools[len(pools)-1].Resize(lowLoad)
	}
	for _, f := range functions {
		c.Eventually(60*time.Second, f.Name+" has a known load", func() error {
			explanation, err := harness.ExplainScaling(c, 0, f.Name)
			if err == nil && (explanation.Scaling.Signals[0].Unknown != "" || explanation.Replicas.Wanted != 1) {
				err = fmt.Errorf("%+v", explanation)
			}
			return err
		})
	}
	var scaleUpDelays []time.Duration
	for i, f := range functions[1:] {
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
		scaleUpDelays = append(scaleUpDelays, time.Since(start))
		if i > 0 {
			pools[i+1].Resize(0)
		}
	}
	c.Eventually(20*time.Second, "the suggestion matches the function that really scales", func() error {
		suggestModeExplanation, err := harness.ExplainScaling(c, 0, "suggests")
		if err != nil {
			return err
		}
		activeModeExplanation, err := harness.ExplainScaling(c, 0, "grows0")
		if n := activeModeExplanation.Replicas.Wanted; err == nil &&
			(n < highLoad/8 || max(n-suggestModeExplanation.Scaling.Replicas, suggestModeExplanation.Scaling.Replicas-n) > 1) {
			err = fmt.Errorf("it suggests %+v\nthe other does %+v", suggestModeExplanation, activeModeExplanation)
		}
		return err
	})
	for line := range strings.SplitSeq(c.Log("scaler-0"), "\n") {
		if strings.Contains(line, "fn=suggests") && strings.Contains(line, "msg=scaling") {
			t.Errorf("the function that only suggests was scaled: %s", line)
		}
	}
	for i, f := range functions {
		pools[i].StopAndCheck(t, f.Name)
	}
	slices.Sort(scaleUpDelays)
	median, worst := scaleUpDelays[len(scaleUpDelays)/2], scaleUpDelays[len(scaleUpDelays)-1]
	t.Logf("figure growth_asked median=%v max=%v n=%d",
		median.Round(time.Millisecond), worst.Round(time.Millisecond), len(scaleUpDelays))
	if median > 1500*time.Millisecond || worst > 3*time.Second {
		t.Errorf("more replicas are asked for after %v (median, want ≤ 1.5 s) and %v (worst, want ≤ 3 s)", median, worst)
	}
}
