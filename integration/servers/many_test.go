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

// replaced are gunicorns whose workers end after 50 requests each, with all their connections.
func replaced(name string) server {
	return server{
		name: name, probe: "gunicorn --version", debian: "gunicorn",
		command: `gunicorn, --bind, "127.0.0.1:{port}", --worker-class, gthread, --workers, "2", --threads, "4", ` +
			`--max-requests, "50", --log-level, warning, "app:wsgi"`,
	}
}

// single servers do one thing at a time.
func single(name string) server {
	return server{
		name: name, probe: python + " --version", debian: "python3", command: python + `, single.py, "{port}"`,
	}
}

// answered counts what callers read: statuses, and 0 where there was no answer. failed are the moments of all that was
// not 200.
type answered struct {
	statuses map[int]int
	failed   []time.Duration
}

// call sends n requests by so many callers.
func call(t *testing.T, method, url string, n, callers int) answered {
	t.Helper()
	var mu sync.Mutex
	all := answered{statuses: map[int]int{}}
	next := make(chan struct{}, n)
	for range n {
		next <- struct{}{}
	}
	close(next)
	began := time.Now()
	var work sync.WaitGroup
	for range callers {
		work.Go(func() {
			for range next {
				got, err := ask(t, method, url, nil)
				mu.Lock()
				if err != nil {
					got.status = 0
				}
				all.statuses[got.status]++
				if got.status != http.StatusOK {
					all.failed = append(all.failed, time.Since(began))
				}
				mu.Unlock()
			}
		})
	}
	work.Wait()
	return all
}

// noCallIsLostWhenWorkersAreReplaced: every GET is answered.
func noCallIsLostWhenWorkersAreReplaced(t *testing.T, s stack, function string) {
	n := size(800, 10_000)
	s.alone(t, function)
	ours := call(t, http.MethodGet, s.slimfaas(function)+"/", n, 8)
	t.Logf("figure: %d GETs to workers that are replaced: %v", n, ours.statuses)
	if ours.statuses[http.StatusOK] != n {
		t.Errorf("%d GETs: %v", n, ours.statuses)
	}
}

// fewPOSTsFailWhenWorkersAreReplaced: a POST may not be sent again, so some are lost when the first worker ends. From
// then on the edge knows the server, and no more are.
func fewPOSTsFailWhenWorkersAreReplaced(t *testing.T, s stack, function string) {
	n := size(800, 10_000)
	s.alone(t, function)
	ours := call(t, http.MethodPost, s.slimfaas(function)+"/", n, 8)
	t.Logf("figure: %d POSTs to workers that are replaced: %v, failed after %v", n, ours.statuses, ours.failed)
	switch failed := len(ours.failed); {
	case ours.statuses[http.StatusOK]+ours.statuses[http.StatusBadGateway] != n:
		t.Errorf("%d POSTs: %v", n, ours.statuses)
	case failed > 10 || full && failed > 0 && ours.failed[failed-1]-ours.failed[0] > time.Second:
		t.Errorf("%d of %d POSTs failed, after %v; at most ten may, all within a second", failed, n, ours.failed)
	}
}

// everyCallWaitsItsTurn: so many calls at once to a server that does one at a time are all answered.
func everyCallWaitsItsTurn(t *testing.T, s stack, function string, awake bool) {
	if awake {
		s.alone(t, function)
	}
	n := size(100, 200) // it takes longer than a try to connect
	began := time.Now()
	ours := call(t, http.MethodGet, s.slimfaas(function)+"/slow", n, n)
	t.Logf("figure: %d calls at once to a server that does one at a time: %v in %v", n, ours.statuses,
		time.Since(began).Round(time.Millisecond))
	if ours.statuses[http.StatusOK] != n {
		t.Errorf("%d calls at once: %v", n, ours.statuses)
	}
}

// everyAsyncCallIsDone: so many async calls at once all succeed.
func everyAsyncCallIsDone(t *testing.T, s stack, function, path string, awake bool, n int) (took time.Duration) {
	if awake {
		s.alone(t, function)
	}
	began := time.Now()
	ids := make([]string, n)
	var work sync.WaitGroup
	for i := range ids {
		work.Go(func() {
			got, err := ask(t, http.MethodPost, s.URL(0)+"/async-function/"+function+path, nil)
			ids[i] = got.header.Get("SlimFaas-Element-Id")
			if err != nil || got.status != http.StatusAccepted {
				t.Errorf("an async call: %d %s %v", got.status, got.body, err)
			}
		})
	}
	work.Wait()
	states := map[string]int{}
	for _, id := range ids {
		var state struct {
			State      string
			Tries      int
			LastStatus int
		}
		got, err := ask(t, http.MethodGet, s.URL(0)+"/async-calls/"+id+"?wait=60s", nil)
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
	took = time.Since(began)
	t.Logf("figure: %d async calls at once to %s: %v in %v", n, function, states, took.Round(time.Millisecond))
	return took
}

// busyIsNotBroken: a function that does two things at once and says 429 to more does all its async calls, in the time
// that two callers in a row would need, and somewhat more.
func busyIsNotBroken(t *testing.T, s stack, function string) {
	n := size(30, 1000)
	took := everyAsyncCallIsDone(t, s, function, "/busy", true, n)
	if least := time.Duration(n) * 50 * time.Millisecond / 2; full && took > least*13/10 {
		t.Errorf("it took %v, and two callers need %v", took, least)
	}
}
