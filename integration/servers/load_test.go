package servers

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

// recyclingServer returns a gunicorn whose workers exit after 50 requests, closing all their connections.
func recyclingServer(name string) server {
	return server{
		name: name, probe: "gunicorn --version", debianPackage: "gunicorn",
		command: `gunicorn, --bind, "127.0.0.1:{port}", --worker-class, gthread, --workers, "2", --threads, "4", ` +
			`--max-requests, "50", --log-level, warning, "app:wsgi"`,
	}
}

// serialServer returns a server that handles one request at a time.
func serialServer(name string) server {
	return server{
		name: name, probe: python + " --version", debianPackage: "python3", command: python + `, single.py, "{port}"`,
	}
}

// loadResult counts responses by status, with 0 for no response. failureTimes holds the time since the start
// of each result other than 200.
type loadResult struct {
	statuses     map[int]int
	failureTimes []time.Duration
}

// sendLoad sends n requests from the given number of concurrent callers.
func sendLoad(t *testing.T, method, url string, n, callers int) loadResult {
	t.Helper()
	var mu sync.Mutex
	all := loadResult{statuses: map[int]int{}}
	next := make(chan struct{}, n)
	for range n {
		next <- struct{}{}
	}
	close(next)
	start := time.Now()
	var wg sync.WaitGroup
	for range callers {
		wg.Go(func() {
			for range next {
				got, err := doRequest(t, method, url, nil)
				mu.Lock()
				if err != nil {
					got.status = 0
				}
				all.statuses[got.status]++
				if got.status != http.StatusOK {
					all.failureTimes = append(all.failureTimes, time.Since(start))
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	return all
}

// testGETsSurviveWorkerRecycling checks that every GET succeeds while the server replaces its workers.
func testGETsSurviveWorkerRecycling(t *testing.T, s stack, function string) {
	n := pickSize(800, 10_000)
	s.wakeReplica(t, function)
	result := sendLoad(t, http.MethodGet, s.functionURL(function)+"/", n, 8)
	t.Logf("figure: %d GETs to workers that are replaced: %v", n, result.statuses)
	if result.statuses[http.StatusOK] != n {
		t.Errorf("%d GETs: %v", n, result.statuses)
	}
}

// testFewPOSTsFailOnWorkerRecycling allows a few failures when the first worker exits, because a POST must
// not be retried. The edge then knows that this server drops connections, and no further POSTs may fail.
func testFewPOSTsFailOnWorkerRecycling(t *testing.T, s stack, function string) {
	n := pickSize(800, 10_000)
	s.wakeReplica(t, function)
	result := sendLoad(t, http.MethodPost, s.functionURL(function)+"/", n, 8)
	t.Logf("figure: %d POSTs to workers that are replaced: %v, failed after %v", n, result.statuses, result.failureTimes)
	switch failed := len(result.failureTimes); {
	case result.statuses[http.StatusOK]+result.statuses[http.StatusBadGateway] != n:
		t.Errorf("%d POSTs: %v", n, result.statuses)
	case failed > 10 || fullSize && failed > 0 && result.failureTimes[failed-1]-result.failureTimes[0] > time.Second:
		t.Errorf("%d of %d POSTs failed, after %v; at most ten may, all within a second", failed, n, result.failureTimes)
	}
}

// testConcurrentCallsToSerialServer checks that a burst of calls to a server that handles one at a time all
// succeed.
func testConcurrentCallsToSerialServer(t *testing.T, s stack, function string, awake bool) {
	if awake {
		s.wakeReplica(t, function)
	}
	n := pickSize(100, 200) // enough to outlast one dial timeout
	start := time.Now()
	result := sendLoad(t, http.MethodGet, s.functionURL(function)+"/slow", n, n)
	t.Logf("figure: %d calls at once to a server that does one at a time: %v in %v", n, result.statuses,
		time.Since(start).Round(time.Millisecond))
	if result.statuses[http.StatusOK] != n {
		t.Errorf("%d calls at once: %v", n, result.statuses)
	}
}

// testAsyncBurstSucceeds submits n async calls at once, checks that all succeed, and returns how long they
// took.
func testAsyncBurstSucceeds(t *testing.T, s stack, function, path string, awake bool, n int) (took time.Duration) {
	if awake {
		s.wakeReplica(t, function)
	}
	start := time.Now()
	ids := make([]string, n)
	var wg sync.WaitGroup
	for i := range ids {
		wg.Go(func() {
			got, err := doRequest(t, http.MethodPost, s.URL(0)+"/async-function/"+function+path, nil)
			ids[i] = got.header.Get("SlimFaas-Element-Id")
			if err != nil || got.status != http.StatusAccepted {
				t.Errorf("an async call: %d %s %v", got.status, got.body, err)
			}
		})
	}
	wg.Wait()
	states := map[string]int{}
	for _, id := range ids {
		var state struct {
			State      string
			Tries      int
			LastStatus int
		}
		got, err := doRequest(t, http.MethodGet, s.URL(0)+"/async-calls/"+id+"?wait=60s", nil)
		if err == nil {
			err = json.NewDecoder(strings.NewReader(got.body)).Decode(&state)
		}
		if err != nil {
			t.Errorf("asking for %s: %v", id, err)
		}
		states[fmt.Sprintf("%s after %d, last %d", state.State, state.Tries, state.LastStatus)]++
		if state.State != "Succeeded" {
			t.Errorf("%s is %s", id, got.body)
		}
	}
	took = time.Since(start)
	t.Logf("figure: %d async calls at once to %s: %v in %v", n, function, states, took.Round(time.Millisecond))
	return took
}

// testAsyncCallsSurvive429 uses a function that handles two calls at once and responds with 429 to more. All
// async calls must succeed. At full size they may take at most 30 % longer than two sequential callers would.
func testAsyncCallsSurvive429(t *testing.T, s stack, function string) {
	n := pickSize(30, 1000)
	took := testAsyncBurstSucceeds(t, s, function, "/busy", true, n)
	if ideal := time.Duration(n) * 50 * time.Millisecond / 2; fullSize && took > ideal*13/10 {
		t.Errorf("it took %v, and two callers need %v", took, ideal)
	}
}
