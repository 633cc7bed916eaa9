package integration

import (
	"encoding/json"
	"fmt"
	"sync"
	"testing"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// CallerPool keeps a given number of calls in flight. Each of its callers starts a new call as soon as the
// previous one has finished.
type CallerPool struct {
	call  func(caller int) error
	stops []chan struct{}
	wg    sync.WaitGroup

	mu              sync.Mutex // guards the fields below
	calls, failures int
	firstErr        error
}

// NewCallerPool returns an empty pool whose callers are spread over the edges. Each call takes ms
// milliseconds.
func NewCallerPool(c *cluster.Cluster, edges int, function string, ms int) *CallerPool {
	return &CallerPool{call: func(caller int) error {
		status, body, err := c.Get(caller%edges, fmt.Sprintf("/function/%s/?ms=%d", function, ms))
		return checkStatus(status, 200, body, err)
	}}
}

// resize sets the number of callers. Callers that are removed finish their current call.
func (p *CallerPool) resize(n int) {
	for len(p.stops) > n {
		last := len(p.stops) - 1
		close(p.stops[last])
		p.stops = p.stops[:last]
	}
	for len(p.stops) < n {
		caller, stop := len(p.stops), make(chan struct{})
		p.stops = append(p.stops, stop)
		p.wg.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				err := p.call(caller)
				p.mu.Lock()
				p.calls++
				if err != nil {
					p.failures++
					if p.firstErr == nil {
						p.firstErr = err
					}
				}
				p.mu.Unlock()
			}
		})
	}
}

// stopAndCheck waits for the remaining calls and fails the test if any call failed. what labels the messages.
func (p *CallerPool) stopAndCheck(t *testing.T, what string) {
	t.Helper()
	p.resize(0)
	p.wg.Wait()
	if p.failures > 0 {
		t.Errorf("%s: %d of %d calls failed, the first: %v", what, p.failures, p.calls, p.firstErr)
	}
	t.Logf("%s: %d calls", what, p.calls)
}

// ScalingExplanation is the response of /explain for a function that scales with its load.
type ScalingExplanation struct {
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

// explainScaling fetches /explain for a function. It returns an error if the response has no scaling signals
// yet.
func explainScaling(c *cluster.Cluster, edge int, function string) (explanation ScalingExplanation, err error) {
	status, body, err := c.Get(edge, "/explain/"+function)
	if err := checkStatus(status, 200, body, err); err != nil {
		return explanation, err
	}
	if err := json.Unmarshal(body, &explanation); err != nil || explanation.Scaling == nil || len(explanation.Scaling.Signals) == 0 {
		return explanation, fmt.Errorf("%w: %s", errNoScaling, body)
	}
	return explanation, nil
}

var errNoScaling = fmt.Errorf("no load is known")
