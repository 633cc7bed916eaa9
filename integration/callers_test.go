package integration

import (
	"encoding/json"
	"fmt"
	"sync"
	"testing"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// callers keep a number of calls open at one time: each one calls again when its call has ended.
type callers struct {
	call  func(caller int) error
	stops []chan struct{}
	work  sync.WaitGroup

	mu           sync.Mutex // guards the fields below
	calls, fails int
	first        error
}

// newCallers of a function take turns with the edges. A call takes so many milliseconds.
func newCallers(c *cluster.Cluster, edges int, function string, ms int) *callers {
	return &callers{call: func(caller int) error {
		status, body, err := c.Get(caller%edges, fmt.Sprintf("/function/%s/?ms=%d", function, ms))
		return wantStatus(status, 200, body, err)
	}}
}

// are sets how many callers there are. Those who go finish their call.
func (w *callers) are(n int) {
	for len(w.stops) > n {
		last := len(w.stops) - 1
		close(w.stops[last])
		w.stops = w.stops[:last]
	}
	for len(w.stops) < n {
		caller, stop := len(w.stops), make(chan struct{})
		w.stops = append(w.stops, stop)
		w.work.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				err := w.call(caller)
				w.mu.Lock()
				w.calls++
				if err != nil {
					w.fails++
					if w.first == nil {
						w.first = err
					}
				}
				w.mu.Unlock()
			}
		})
	}
}

// end waits for the last calls. None may have failed.
func (w *callers) end(t *testing.T, what string) {
	t.Helper()
	w.are(0)
	w.work.Wait()
	if w.fails > 0 {
		t.Errorf("%s: %d of %d calls failed, the first: %v", what, w.fails, w.calls, w.first)
	}
	t.Logf("%s: %d calls", what, w.calls)
}

// scaled is what /explain says of a function with a Target.
type scaled struct {
	Replicas struct{ Wanted, Ready, Draining int }
	Reason   string
	Awaited  []string
	Scaling  *struct {
		Wanted, Replicas int
		Suggested        bool
		Signals          []struct{ Formula, Unknown string }
		Limits           []struct{ Name, Words string }
		Changes          []struct {
			From, To int
			Reason   string
		}
	}
}

func explainScaling(c *cluster.Cluster, edge int, function string) (x scaled, err error) {
	status, body, err := c.Get(edge, "/explain/"+function)
	if err := wantStatus(status, 200, body, err); err != nil {
		return x, err
	}
	if err := json.Unmarshal(body, &x); err != nil || x.Scaling == nil || len(x.Scaling.Signals) == 0 {
		return x, fmt.Errorf("%w: %s", errNoScaling, body)
	}
	return x, nil
}

var errNoScaling = fmt.Errorf("no load is known")
