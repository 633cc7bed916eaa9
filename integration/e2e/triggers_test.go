package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/history"
)

// This test uses the trigger from the demo of SlimFaas for .NET, which reads the queue length.
func TestReplicasFollowQueueLengthTrigger(t *testing.T) {
	const query = `max_over_time(slimfaas_function_queue_ready_items{function=\"triggered\"}[30s])`
	runOnSharedCluster(t, []harness.Function{{Name: "triggered", Annotations: map[string]string{
		"NumberParallelRequest": "1",
		"Scale":                 `{"ReplicaMax":2,"ScrapeIntervalMilliseconds":1000,"Triggers":[{"MetricName":"backlog","Query":"` + query + `","Threshold":5}]}`,
	}}}, func(c *cluster.Cluster, _ harness.Records) {
		hold := harness.NewHold(t)
		defer hold.Release()
		for n := range 20 { // one at a time
			if a := harness.Enqueue(c, 0, "triggered", fmt.Sprintf("%d-0", n), hold.Query()); a.Outcome != history.OK {
				t.Fatalf("async call %d to triggered = %+v, want it accepted", n, a)
			}
		}
		c.Eventually(30*time.Second, "it has the replicas that its trigger asks for", func() error {
			explanation, err := harness.ExplainScaling(c, 0, "triggered")
			if err == nil && (explanation.Replicas.Wanted != 2 || explanation.Scaling.Wanted < 2 ||
				!strings.Contains(explanation.Scaling.Signals[0].Formula, "÷ 5")) {
				err = fmt.Errorf("%+v", explanation)
			}
			return err
		})
		status, body, err := doWhenAvailable(c, 0, "POST", "/debug/promql/eval",
			[]byte(`{"query":"`+query+`","deployment":"triggered"}`))
		var resp struct{ Value float64 }
		if err := harness.CheckStatus(status, 200, body, err); err != nil || json.Unmarshal(body, &resp) != nil ||
			resp.Value < 5 {
			t.Errorf("evaluating the query as an operator: %v %s", err, body)
		}
		status, body, err = doWhenAvailable(c, 0, "GET", "/debug/store", nil)
		if err := harness.CheckStatus(status, 200, body, err); err != nil ||
			!strings.Contains(string(body), `"slimfaas_function_queue_ready_items"`) {
			t.Errorf("GET /debug/store = %s, %v, want 200 with slimfaas_function_queue_ready_items", body, err)
		}
	})
}

// An unusable scaling rule, query or metric value leaves its function's replicas unchanged, and /explain
// reports the cause. A valid function in the same cluster keeps following its trigger.
func TestInvalidScalingRulesAffectOnlyTheirFunction(t *testing.T) {
	var jobsGauge, maxSentBytes atomic.Int64 // maxSentBytes: how much of /gigabyte the scraper accepted
	jobsGauge.Store(2)
	metricsMux := http.NewServeMux()
	metricsMux.HandleFunc("/jobs", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, "jobs %d\n", jobsGauge.Load())
	})
	metricsMux.HandleFunc("/vast", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "jobs 1e308") })
	metricsMux.Handle("/moved", http.RedirectHandler("/jobs", http.StatusFound))
	metricsMux.HandleFunc("/gigabyte", func(w http.ResponseWriter, _ *http.Request) {
		line, sentBytes := strings.Repeat("x", 1<<10-3)+" 1\n", 0
		for sentBytes < 1<<30 {
			n, err := io.WriteString(w, line)
			sentBytes += n
			if err != nil {
				break
			}
		}
		maxSentBytes.Store(max(maxSentBytes.Load(), int64(sentBytes))) // no race: there is only one scraper
	})
	server := httptest.NewServer(metricsMux)
	t.Cleanup(server.Close)

	triggerRule := func(metricsPath, query string) string {
		return `{"ReplicaMax":4,"ScrapeIntervalMilliseconds":1000,"Sources":[{"Name":"s","Url":"` + server.URL +
			metricsPath + `"}],
			"Triggers":[{"Source":"s","Query":"` + query + `","Threshold":1}]}`
	}
	// A scrape times out at the next interval, and with the race detector 8 MiB can take over a second on a
	// busy machine.
	withLongInterval := strings.NewReplacer(`Milliseconds":1000`, `Milliseconds":5000`).Replace
	invalidRules := map[string]struct{ rule, wantExplanation string }{
		"bad-query": {triggerRule("/jobs", "sum("), "parse error"},
		// This query is too expensive from its first evaluation: the subquery yields 600,000 samples, however
		// little has been scraped.
		"bad-dear": {triggerRule("/jobs", "sum_over_time(vector(1)[10m:1ms]) + sum(jobs)"),
			"use a shorter range, or fewer series"},
		"bad-gigabyte": {withLongInterval(triggerRule("/gigabyte", "jobs")), "larger than 8388608 bytes"},
		"bad-moved":    {triggerRule("/moved", "jobs"), "redirects are not followed"},
		"bad-vast":     {triggerRule("/vast", "jobs"), "1e+308"},
		"bad-most":     {`{"ReplicaMax":0,"Target":{"Concurrency":1}}`, "SlimFaas/Scale.ReplicaMax"},
		"bad-zero":     {`{"Target":{"Concurrency":0}}`, "SlimFaas/Scale.Target.Concurrency"},
		"bad-negative": {`{"Target":{"Concurrency":-1}}`, "SlimFaas/Scale.Target.Concurrency"},
	}
	functions := []harness.Function{
		{Name: "good-jobs", Annotations: map[string]string{"ReplicasMin": "1", "Scale": triggerRule("/jobs", "jobs")}},
	}
	for name, tc := range invalidRules {
		functions = append(functions, harness.Function{
			Name:        name,
			Annotations: map[string]string{"ReplicasMin": "1", "Scale": tc.rule},
		})
	}
	runOnSharedCluster(t, functions, func(c *cluster.Cluster, _ harness.Records) {
		harness.WaitForReplicas(c, "good-jobs", harness.Exactly(2))
		for name, tc := range invalidRules {
			c.Eventually(30*time.Second, name+" reports the problem", func() error {
				status, body, err := c.Get(0, "/explain/"+name)
				err = harness.CheckStatus(status, 200, body, err)
				if err == nil && !strings.Contains(string(body), tc.wantExplanation) {
					err = fmt.Errorf("no %q in %s", tc.wantExplanation, body)
				}
				return err
			})
		}
		jobsGauge.Store(3)
		harness.WaitForReplicas(c, "good-jobs", harness.Exactly(3))
		for name := range invalidRules {
			status, body, err := c.Get(0, "/function/"+name+"/")
			if err := harness.CheckStatus(status, 200, body, err); err != nil {
				t.Errorf("a call of %s: %v", name, err)
			}
			if n := c.Replicas(name); n != 1 {
				t.Errorf("%s has %d replicas, want 1", name, n)
			}
		}
		if n := maxSentBytes.Load(); n == 0 || n > 200<<20 {
			t.Errorf("%d bytes of a gigabyte were sent", n)
		}
	})
}
