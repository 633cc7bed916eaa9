package faults

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// serverAppsDir holds small applications for common real-world HTTP servers.
const serverAppsDir = "testdata/ordinary"

// serverFunctionsYAML returns manifest entries for servers, given as commands by function name. Servers that
// are not installed are left out.
func serverFunctionsYAML(
	t *testing.T, servers map[string][]string,
) (functionsYAML string, isInstalled map[string]bool) {
	t.Helper()
	dir, err := filepath.Abs(serverAppsDir)
	if err != nil {
		t.Fatal(err)
	}
	isInstalled = map[string]bool{}
	var text strings.Builder
	for name, command := range servers {
		if _, err := exec.LookPath(command[0]); err != nil {
			t.Logf("%s is left out: %v", name, err)
			continue
		}
		isInstalled[name] = true
		fmt.Fprintf(&text, "  %s:\n    command: [%s]\n    workingDirectory: %s\n", name, strings.Join(command, ", "), dir)
		text.WriteString(
			"    annotations: {SlimFaas/Function: \"true\", SlimFaas/TimeoutSecondBeforeSetReplicasMin: \"300\"}\n")
	}
	return text.String(), isInstalled
}

// countStatuses sends n requests from the given number of concurrent callers, and counts the responses by
// status.
func countStatuses(t *testing.T, method, url string, requestCount, callers int) map[int]int {
	t.Helper()
	transport := &http.Transport{MaxIdleConnsPerHost: callers}
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport, Timeout: 2 * time.Minute}
	var mu sync.Mutex // guards countByStatus
	countByStatus := map[int]int{}
	remaining := make(chan struct{}, requestCount)
	for range requestCount {
		remaining <- struct{}{}
	}
	close(remaining)
	var wg sync.WaitGroup
	for range callers {
		wg.Go(func() {
			for range remaining {
				status := 0
				request, err := http.NewRequestWithContext(t.Context(), method, url, http.NoBody)
				if err != nil {
					t.Error(err)
					return
				}
				if resp, err := client.Do(request); err == nil {
					status = resp.StatusCode
					_ = resp.Body.Close()
				}
				mu.Lock()
				countByStatus[status]++
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	return countByStatus
}

// Python's built-in HTTP server handles one request at a time and has a short accept backlog.
func TestSingleThreadedServerServesAllCalls(t *testing.T) {
	harness.LimitedParallel(t)
	functionsYAML, isInstalled := serverFunctionsYAML(t, map[string][]string{"one": {"python3", "one.py"}})
	if !isInstalled["one"] {
		t.Skip("Python is not installed")
	}
	callCount, delayQuery := 60, "?20"
	if os.Getenv("SLIMFAAS_FULL") != "" {
		callCount = 200
		delayQuery = "?50"
	}
	c := cluster.Start(t, cluster.Options{Functions: functionsYAML, Edges: 2})
	url := func(edge int) string { return c.URL(edge) + "/function/one/" + delayQuery }
	for _, functionState := range []string{"asleep", "awake"} {
		if got := countStatuses(t, http.MethodGet, url(0), callCount, callCount); got[http.StatusOK] != callCount {
			t.Errorf("calls by status while the function is %s = %v, want 200 for all %d", functionState, got, callCount)
		}
	}
	// The second edge starts calling only after the first has filled the server's backlog.
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	bursts, stopBursts := context.WithCancel(t.Context())
	wg.Go(func() {
		for isFirst := true; isFirst || bursts.Err() == nil; isFirst = false { // a burst may end before it is reported
			if got := countStatuses(t, http.MethodPost, url(0), 2*callCount, callCount); got[http.StatusOK] != 2*callCount {
				t.Errorf("the first edge: %v", got)
			}
		}
	})
	c.Eventually(time.Minute, "calls wait at the first edge", func() error { return checkRequestsPending(c, "one") })
	stopBursts()
	start := time.Now()
	if got := countStatuses(t, http.MethodGet, url(1), 5, 5); got[http.StatusOK] != 5 {
		t.Errorf("the second edge: %v", got)
	}
	t.Logf("the second edge had its 5 responses after %v", time.Since(start))
	wg.Wait()
	t.Logf("the first edge had all after %v", time.Since(start))

	var ids []string
	for range callCount {
		status, header, _, err := c.Send(0, http.MethodPost, "/async-function/one/"+delayQuery, nil, []byte("x"))
		if err != nil || status != http.StatusAccepted {
			t.Fatalf("an async call: %d %v", status, err)
		}
		ids = append(ids, header.Get("SlimFaas-Element-Id"))
	}
	for _, id := range ids {
		_, body, err := c.Get(0, "/async-calls/"+id+"?wait=60s")
		if text := string(body); err != nil || !strings.Contains(text, `"State":"Succeeded"`) ||
			!strings.Contains(text, `"Tries":1`) {
			t.Errorf("async call = %s, %v, want Succeeded after 1 attempt", text, err)
		}
	}
}

// checkRequestsPending returns nil if an edge has reported pending requests for the function.
func checkRequestsPending(c *cluster.Cluster, function string) error {
	var explanation struct{ Facts struct{ Parked int } }
	_, body, err := c.Get(0, "/explain/"+function)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(body, &explanation); err != nil {
		return fmt.Errorf("reading %s: %w", body, err)
	}
	if explanation.Facts.Parked == 0 {
		return fmt.Errorf("none waits: %s", body)
	}
	return nil
}
