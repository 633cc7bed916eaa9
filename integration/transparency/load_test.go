package transparency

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
func recyclingServer(name string) realServer {
	return realServer{
		name:           name,
		versionCommand: "gunicorn --version",
		debianPackage:  "gunicorn",
		command: `gunicorn, --bind, "127.0.0.1:{port}", --worker-class, gthread, --workers, "2", --threads, "4", ` +
			`--max-requests, "50", --log-level, warning, "app:wsgi"`,
	}
}

// serialServer returns a server that handles one request at a time.
func serialServer(name string) realServer {
	return realServer{
		name:           name,
		versionCommand: python + " --version",
		debianPackage:  "python3",
		command:        python + `, single.py, "{port}"`,
	}
}

// loadResult counts responses by status, with 0 for no response. failureOffsets holds the time since the
// start of the load for each result other than 200.
type loadResult struct {
	statuses       map[int]int
	failureOffsets []time.Duration
}

// sendLoad sends requestCount requests from the given number of concurrent callers.
func sendLoad(t *testing.T, method, url string, requestCount, callers int) loadResult {
	t.Helper()
	var mu sync.Mutex
	result := loadResult{statuses: map[int]int{}}
	pendingRequests := make(chan struct{}, requestCount)
	for range requestCount {
		pendingRequests <- struct{}{}
	}
	close(pendingRequests)
	start := time.Now()
	var wg sync.WaitGroup
	for range callers {
		wg.Go(func() {
			for range pendingRequests {
				got, err := doRequest(t, method, url, nil)
				mu.Lock()
				if err != nil {
					got.status = 0
				}
				result.statuses[got.status]++
				if got.status != http.StatusOK {
					result.failureOffsets = append(result.failureOffsets, time.Since(start))
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	return result
}

// testGETsSurviveWorkerRecycling checks that every GET succeeds while the server replaces its workers.
func testGETsSurviveWorkerRecycling(t *testing.T, s serverStack, function string) {
	requestCount := pickSize(800, 10_000)
	s.wakeReplica(t, function)
	result := sendLoad(t, http.MethodGet, s.functionURL(function)+"/", requestCount, 8)
	t.Logf("figure: %d GETs to workers that are replaced: %v", requestCount, result.statuses)
	if result.statuses[http.StatusOK] != requestCount {
		t.Errorf("statuses of %d GETs = %v, want only 200", requestCount, result.statuses)
	}
}

// testFewPOSTsFailOnWorkerRecycling allows a few failures when the first gunicorn worker exits, because a
// POST must not be retried. SlimFaas then knows that this server drops connections, and no further POSTs may
// fail.
func testFewPOSTsFailOnWorkerRecycling(t *testing.T, s serverStack, function string) {
	requestCount := pickSize(800, 10_000)
	s.wakeReplica(t, function)
	result := sendLoad(t, http.MethodPost, s.functionURL(function)+"/", requestCount, 8)
	t.Logf("figure: %d POSTs to workers that are replaced: %v, failed after %v",
		requestCount, result.statuses, result.failureOffsets)
	switch failureCount := len(result.failureOffsets); {
	case result.statuses[http.StatusOK]+result.statuses[http.StatusBadGateway] != requestCount:
		t.Errorf("statuses of %d POSTs = %v, want only 200 and 502", requestCount, result.statuses)
	case failureCount > 10 ||
		isFullSize && failureCount > 0 && result.failureOffsets[failureCount-1]-result.failureOffsets[0] > time.Second:
		t.Errorf("%d of %d POSTs failed, after %v; at most ten may, all within a second",
			failureCount, requestCount, result.failureOffsets)
	}
}

// testConcurrentCallsToSerialServer checks that a burst of calls to a server that handles one at a time all
// succeed.
func testConcurrentCallsToSerialServer(t *testing.T, s serverStack, function string, wakeFirst bool) {
	if wakeFirst {
		s.wakeReplica(t, function)
	}
	requestCount := pickSize(100, 200) // enough to outlast one dial timeout
	start := time.Now()
	result := sendLoad(t, http.MethodGet, s.functionURL(function)+"/slow", requestCount, requestCount)
	t.Logf("figure: %d calls at once to a server that does one at a time: %v in %v", requestCount, result.statuses,
		time.Since(start).Round(time.Millisecond))
	if result.statuses[http.StatusOK] != requestCount {
		t.Errorf("%d calls at once: %v", requestCount, result.statuses)
	}
}

// testAsyncBurstSucceeds submits requestCount async calls at once, checks that all succeed, and returns how
// long they took.
func testAsyncBurstSucceeds(
	t *testing.T, s serverStack, function, path string, wakeFirst bool, requestCount int,
) (elapsed time.Duration) {
	if wakeFirst {
		s.wakeReplica(t, function)
	}
	start := time.Now()
	ids := make([]string, requestCount)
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
	countsByOutcome := map[string]int{}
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
		countsByOutcome[fmt.Sprintf("%s after %d, last %d", state.State, state.Tries, state.LastStatus)]++
		if state.State != "Succeeded" {
			t.Errorf("call %s = %s, want the state Succeeded", id, got.body)
		}
	}
	elapsed = time.Since(start)
	t.Logf("figure: %d async calls at once to %s: %v in %v",
		requestCount, function, countsByOutcome, elapsed.Round(time.Millisecond))
	return elapsed
}

// testAsyncCallsSurvive429 uses a function that handles two calls at once and responds with 429 to more. All
// async calls must succeed. At full size they may take at most 30 % longer than two sequential callers would.
func testAsyncCallsSurvive429(t *testing.T, s serverStack, function string) {
	requestCount := pickSize(30, 1000)
	elapsed := testAsyncBurstSucceeds(t, s, function, "/busy", true, requestCount)
	if idealDuration := time.Duration(requestCount) * 50 * time.Millisecond / 2; isFullSize &&
		elapsed > idealDuration*13/10 {
		t.Errorf("it took %v, and two callers need %v", elapsed, idealDuration)
	}
}
