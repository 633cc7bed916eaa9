package faults

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// A nestedCase is a request that passes through a chain of functions while one function is being stopped.
type nestedCase struct {
	stopped      string
	method, path string // of the request that causes the stop
	chain        []string
}

// The drain timeout is an hour, so a drain in this test ends only if its requests do.
func TestRequestCallsItsOwnFunctionDuringDrain(t *testing.T) {
	harness.LimitedParallel(t)
	records := harness.NewRecords(t)
	var functions []harness.Function
	add := func(name string, annotations map[string]string) {
		functions = append(functions, harness.Function{
			Name:        name,
			Env:         map[string]string{"RECORD_END": "1"},
			Annotations: annotations,
		})
	}
	add("relay", nil)
	add("front", nil)
	add("restarted", nil)
	add("paused", map[string]string{"NumberParallelRequestPerPodSync": "20"})
	for _, name := range []string{"llm", "db", "gpu"} {
		group := map[string]string{"ExclusiveGroup": name, "ExclusiveMinStay": "1s", "ExclusiveMaxWait": "1s"}
		add(name, group)
		add(name+"-rival", group)
		add(name+"-ui", map[string]string{"DependsOn": name})
	}
	stack := cluster.Start(t, cluster.Options{
		Edges:     2,
		Queues:    1,
		Env:       []string{"SCALER_DRAIN_TIMEOUT=1h"},
		Functions: records.FunctionsYAML(functions...),
	})
	var cases sync.WaitGroup
	for _, c := range []nestedCase{
		{"restarted", "POST", "/restart/restarted", []string{"restarted", "restarted", "relay", "restarted"}},
		{"paused", "PUT", "/pause/paused", []string{"paused", "paused", "relay", "paused"}},
		{"llm", "POST", "/async-function/llm-rival/", []string{"llm", "llm", "llm-ui", "relay", "llm"}},
		{"db", "POST", "/async-function/db-rival/", []string{"db-ui", "db-ui", "relay", "db-ui", "db"}},
	} {
		cases.Go(func() { t.Run(c.stopped, func(t *testing.T) { c.run(t, stack.With(t), records) }) })
	}
	cases.Go(func() { t.Run("member calls member", func(t *testing.T) { checkCallBetweenMembers(t, stack.With(t)) }) })
	cases.Wait()
}

// checkCallBetweenMembers expects that the holder is refused what only its own stop could bring about.
func checkCallBetweenMembers(t *testing.T, c *cluster.Cluster) {
	callMember(t, c, 0, "gpu-rival", "")
	c.Eventually(time.Minute, "edge 1 can recognize the holder's calls", func() error {
		if _, body, err := c.Get(1, "/status-function/gpu-rival"); !strings.Contains(string(body), `"NumberReady":1`) {
			return fmt.Errorf("%s %w", body, err)
		}
		return nil
	})
	for _, called := range []string{"gpu", "gpu-ui"} {
		path := strings.TrimPrefix(chainURL(c, "gpu-rival", called), c.URL(0))
		start := time.Now()
		status, body, err := c.Do(0, "GET", path, nil, nil)
		if status != http.StatusServiceUnavailable {
			t.Errorf("call from gpu-rival to %s = %d %s, %v, want 503", called, status, body, err)
		}
		if elapsed := time.Since(start); elapsed > testkit.Deadline {
			t.Errorf("call from gpu-rival to %s took %v, want at most %v", called, elapsed, testkit.Deadline)
		}
	}
}

// chainURL returns a URL that calls the functions one from the other, through alternating edges.
func chainURL(c *cluster.Cluster, functions ...string) (target string) {
	for i, name := range slices.Backward(functions) {
		target = c.URL(i%2) + "/function/" + name + "/?ms=30&fetch=" + url.QueryEscape(target)
	}
	return target
}

func getStatus(ctx context.Context, target string) string {
	request, _ := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	response, err := cluster.Client.Transport.RoundTrip(request) // without a timeout
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	return response.Status
}

// awaitDirectCalls waits until a caller that is no function, and does not wait, gets the status from both edges.
func awaitDirectCalls(c *cluster.Cluster, function string, want int) {
	for edgeIndex := range 2 {
		c.Eventually(time.Minute, fmt.Sprint("callers that are no function get ", want), func() error {
			status, body, err := c.Do(edgeIndex, "GET", "/function/"+function+"/", http.Header{"Prefer": {"wait=0"}}, nil)
			return harness.CheckStatus(status, want, body, err)
		})
	}
}

// awaitServingRestart waits until the first hold of a restart is over.
func awaitServingRestart(t *testing.T, c *cluster.Cluster, function string) {
	t.Helper()
	c.Eventually(time.Minute, "the restart waits for the request", func() error {
		if _, body, err := c.Get(0, "/explain/"+function); !strings.Contains(string(body), " open on ") {
			return fmt.Errorf("%s %w", body, err)
		}
		return nil
	})
	harness.WaitForTable(t, c)
	awaitDirectCalls(c, function, http.StatusOK)
}

func (n nestedCase) run(t *testing.T, c *cluster.Cluster, records harness.Records) {
	get := func(target string) string { return getStatus(t.Context(), target) }
	first := n.chain[0]
	// Both edges must know the replica of front before they can recognize its calls.
	if status := get(chainURL(c, append([]string{"front", "front"}, n.chain...)...)); status != "200 OK" {
		t.Fatalf("without a drain: %s", status)
	}
	gate := filepath.Join(t.TempDir(), "gate")
	result := make(chan string, 1)
	go func() { result <- get(chainURL(c, n.chain...) + "&until=" + url.QueryEscape(gate)) }()
	awaitRecord := func(description, function string, matches func(harness.Record) bool) {
		c.Eventually(time.Minute, description, func() error {
			if !slices.ContainsFunc(records.All(t, function), matches) {
				return fmt.Errorf("%s has not recorded it", function)
			}
			return nil
		})
	}
	awaitRecord("the request begins", first, func(r harness.Record) bool { return strings.Contains(r.URI, "until=") })
	earlier := records.All(t, n.stopped)
	pid := earlier[len(earlier)-1].PID
	if status, body, err := c.Do(0, n.method, n.path, nil, nil); err != nil || status >= 300 {
		t.Fatalf("%s %s = %d %s, %v, want 2xx", n.method, n.path, status, body, err)
	}
	isRestart := strings.HasPrefix(n.path, "/restart/")
	if isRestart {
		awaitServingRestart(t, c, first)
	} else {
		awaitDirectCalls(c, first, http.StatusServiceUnavailable)
	}

	// This request is admitted during the drain, and comes back through another function after the first has ended.
	lateGate := gate + "-late"
	lateResult := make(chan string, 1)
	lateURL := chainURL(c, first, "relay", first) + "&until=" + url.QueryEscape(lateGate)
	go func() { lateResult <- get(c.URL(1) + "/function/front/?fetch=" + url.QueryEscape(lateURL)) }()
	awaitRecord("the late request begins", first, func(r harness.Record) bool { return strings.Contains(r.URI, "-late") })

	var steadyCallers sync.WaitGroup
	t.Cleanup(steadyCallers.Wait)
	for range 3 {
		steadyCallers.Go(func() {
			for t.Context().Err() == nil {
				get(chainURL(c, "front", first, first))
				get(chainURL(c, "front", first, "relay", first))
			}
		})
	}
	harness.Must(t, os.WriteFile(gate, nil, 0o600))
	if status := harness.Receive(t, result); status != "200 OK" {
		t.Errorf("the request in progress got %s", status)
	}
	if isRestart { // its last hold takes the calls of all functions while the late request is open
		awaitDirectCalls(c, first, http.StatusServiceUnavailable)
	} else {
		c.Eventually(time.Minute, "other functions are held back", func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
			defer cancel()
			if status := getStatus(ctx, chainURL(c, "relay", first)); status == "200 OK" {
				return errors.New(status)
			}
			return nil
		})
	}
	harness.Must(t, os.WriteFile(lateGate, nil, 0o600))
	if status := harness.Receive(t, lateResult); status != "200 OK" {
		t.Errorf("the admitted request got %s", status)
	}
	awaitRecord("the replica stops", n.stopped, func(r harness.Record) bool { return r.Phase == "term" && r.PID == pid })
}
