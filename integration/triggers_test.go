package integration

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

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/history"
)

// replicasFollowATrigger: the trigger of the original's own demo reads the length of the queue.
func replicasFollowATrigger() scenario {
	const query = `max_over_time(slimfaas_function_queue_ready_items{function=\"triggered\"}[30s])`
	return scenario{[]fn{{name: "triggered", annotations: map[string]string{
		"NumberParallelRequest": "1",
		"Scale":                 `{"ReplicaMax":2,"ScrapeIntervalMilliseconds":1000,"Triggers":[{"MetricName":"backlog","Query":"` + query + `","Threshold":5}]}`,
	}}}, func(t *testing.T, c *cluster.Cluster, _ records) {
		for n := range 20 { // one at a time
			if a := enqueue(c, 0, "triggered", fmt.Sprintf("%d-0", n), "&ms=300"); a.Outcome != history.OK {
				t.Fatalf("%+v", a)
			}
		}
		c.Eventually(30*time.Second, "it has the replicas that its trigger asks for", func() error {
			x, err := explainScaling(c, 0, "triggered")
			if err == nil && (x.Replicas.Wanted != 2 || x.Scaling.Wanted < 2 || !strings.Contains(x.Scaling.Signals[0].Formula, "÷ 5")) {
				err = fmt.Errorf("%+v", x)
			}
			return err
		})
		status, body, err := c.Do(0, "POST", "/debug/promql/eval", nil, []byte(`{"query":"`+query+`","deployment":"triggered"}`))
		var answer struct{ Value float64 }
		if err := wantStatus(status, 200, body, err); err != nil || json.Unmarshal(body, &answer) != nil || answer.Value < 5 {
			t.Errorf("an operator asks the same: %v %s", err, body)
		}
		status, body, err = c.Get(0, "/debug/store")
		if err := wantStatus(status, 200, body, err); err != nil || !strings.Contains(string(body), `"slimfaas_function_queue_ready_items"`) {
			t.Errorf("what is kept: %v %s", err, body)
		}
	}}
}

// badRulesCostTheirFunctionOnly: what cannot be used as a rule, a query or a value leaves its function with the replicas that it has, and
// explain says what is wrong. The good function beside them follows its trigger, before and after.
func badRulesCostTheirFunctionOnly(t *testing.T) scenario {
	var jobs, most atomic.Int64 // most: bytes of a gigabyte that were sent before the reader went away
	jobs.Store(2)
	pages := http.NewServeMux()
	pages.HandleFunc("/jobs", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, "jobs %d\n", jobs.Load()) })
	pages.HandleFunc("/vast", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "jobs 1e308") })
	pages.HandleFunc("/wide", func(w http.ResponseWriter, _ *http.Request) {
		for i := range 1000 {
			fmt.Fprintf(w, "jobs{i=\"%d\"} 1\n", i)
		}
	})
	pages.Handle("/moved", http.RedirectHandler("/jobs", http.StatusFound))
	pages.HandleFunc("/gigabyte", func(w http.ResponseWriter, _ *http.Request) {
		line, sent := strings.Repeat("x", 1<<10-3)+" 1\n", 0
		for sent < 1<<30 {
			n, err := io.WriteString(w, line)
			sent += n
			if err != nil {
				break
			}
		}
		most.Store(max(most.Load(), int64(sent))) // one reader, so one page at a time
	})
	server := httptest.NewServer(pages)
	t.Cleanup(server.Close)

	reads := func(page, query string) string {
		return `{"ReplicaMax":4,"ScrapeIntervalMilliseconds":1000,"Sources":[{"Name":"s","Url":"` + server.URL + page + `"}],
			"Triggers":[{"Source":"s","Query":"` + query + `","Threshold":1}]}`
	}
	// A page has until the next reading, and 8 MiB take a scaler with the race detector over a second on a busy machine.
	slowly := strings.NewReplacer(`Milliseconds":1000`, `Milliseconds":5000`).Replace
	bad := map[string]struct{ rule, want string }{
		"bad-query":    {reads("/jobs", "sum("), "parse error"},
		"bad-dear":     {reads("/wide", "sum_over_time(jobs[1m:1ms])"), "use a shorter range, or fewer series"}, // a million samples
		"bad-gigabyte": {slowly(reads("/gigabyte", "jobs")), "more than 8388608 bytes"},
		"bad-moved":    {reads("/moved", "jobs"), "redirects are not followed"},
		"bad-vast":     {reads("/vast", "jobs"), "1e+308"},
		"bad-most":     {`{"ReplicaMax":0,"Target":{"Concurrency":1}}`, "SlimFaas/Scale.ReplicaMax"},
		"bad-zero":     {`{"Target":{"Concurrency":0}}`, "SlimFaas/Scale.Target.Concurrency"},
		"bad-negative": {`{"Target":{"Concurrency":-1}}`, "SlimFaas/Scale.Target.Concurrency"},
	}
	functions := []fn{{name: "good-jobs", annotations: map[string]string{"ReplicasMin": "1", "Scale": reads("/jobs", "jobs")}}}
	for name, one := range bad {
		functions = append(functions, fn{name: name, annotations: map[string]string{"ReplicasMin": "1", "Scale": one.rule}})
	}
	return scenario{functions, func(t *testing.T, c *cluster.Cluster, _ records) {
		has(c, "good-jobs", exactly(2))
		for name, one := range bad {
			c.Eventually(30*time.Second, name+" says what is wrong", func() error {
				status, body, err := c.Get(0, "/explain/"+name)
				if err = wantStatus(status, 200, body, err); err == nil && !strings.Contains(string(body), one.want) {
					err = fmt.Errorf("no %q in %s", one.want, body)
				}
				return err
			})
		}
		jobs.Store(3)
		has(c, "good-jobs", exactly(3))
		for name := range bad {
			status, body, err := c.Get(0, "/function/"+name+"/")
			if err := wantStatus(status, 200, body, err); err != nil {
				t.Errorf("a call of %s: %v", name, err)
			}
			if n := c.Replicas(name); n != 1 {
				t.Errorf("%s has %d replicas, want 1", name, n)
			}
		}
		if n := most.Load(); n == 0 || n > 200<<20 {
			t.Errorf("%d bytes of a gigabyte were sent", n)
		}
	}}
}
