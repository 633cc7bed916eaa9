package faults

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// TestWhatKeepsWorkingInEachOutage follows the table of failures in docs/concepts/how-it-works.md.
func TestWhatKeepsWorkingInEachOutage(t *testing.T) {
	harness.LimitedParallel(t)
	c := cluster.Start(t, cluster.Options{
		NoRestart: true,
		Scalers:   2,
		Functions: harness.NewRecords(t).FunctionsYAML(
			harness.Function{Name: "awake", Annotations: map[string]string{"SubscribeEvents": "news"}},
			harness.Function{Name: "asleep"},
		),
	})
	post := func(path string, wantStatus int, wantText string) error {
		status, body, err := c.Do(0, http.MethodPost, path, http.Header{"Prefer": {"return=representation"}}, nil)
		if err != nil {
			return err
		}
		if status != wantStatus || !strings.Contains(string(body), wantText) {
			return fmt.Errorf("POST %s: %d %s", path, status, body)
		}
		return nil
	}
	expect := func(outage, path string, wantStatus int, wantText string) {
		t.Helper()
		if err := post(path, wantStatus, wantText); err != nil {
			t.Fatalf("without %s: %v", outage, err)
		}
	}
	expectCallsAndEvents := func(outage string) {
		t.Helper()
		expect(outage, "/function/awake/", http.StatusOK, "")
		expect(outage, "/publish-event/news/", http.StatusOK, `"Status":200`)
	}
	expectWrites := func(outage string) {
		t.Helper()
		for path, status := range map[string]int{"/async-function/awake/": 202, "/data/sets/count/incr": 200} {
			// An election may be under way.
			c.Eventually(30*time.Second, "writes succeed without "+outage, func() error { return post(path, status, "") })
		}
	}
	awaitProblem := func(kind string) {
		t.Helper()
		c.Eventually(30*time.Second, "the edge reports "+kind, func() error {
			_, body, err := c.Get(0, "/?troubles")
			if err == nil && !strings.Contains(string(body), kind) {
				return fmt.Errorf("it reports %s", body)
			}
			return err
		})
	}
	expect("an outage", "/function/awake/", http.StatusOK, "")
	harness.WaitForReadyReplicas(c, "awake", 1) // until then, the edge may have only a hint, which expires

	leader := c.ScalerLeader(0)
	c.Kill(leader)
	expect("the leading scaler", "/function/asleep/", http.StatusOK, "")

	c.Kill(map[string]string{"scaler-0": "scaler-1", "scaler-1": "scaler-0"}[leader])
	awaitProblem("no-scaler")
	expectCallsAndEvents("scalers")
	expectWrites("scalers")

	c.Kill("queue-0")
	expectCallsAndEvents("one queue node")
	expectWrites("one queue node")

	c.Kill("queue-1")
	awaitProblem("no-leader")
	expectCallsAndEvents("two queue nodes")

	c.Kill("queue-2")
	expectCallsAndEvents("the queue")
}
