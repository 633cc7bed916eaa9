package harness

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// CallerPool keeps a given number of calls in flight. Each of its callers starts a new call as soon as the
// previous one has finished.
type CallerPool struct {
	Call  func(caller int) error
	stops []chan struct{}
	wg    sync.WaitGroup

	mu              sync.Mutex // guards the fields below
	calls, failures int
	firstErr        error
}

// NewCallerPool returns an empty pool whose callers are spread over the edges. Each call takes ms
// milliseconds.
func NewCallerPool(c *cluster.Cluster, edges int, function string, ms int) *CallerPool {
	return &CallerPool{Call: func(caller int) error {
		status, body, err := c.Get(caller%edges, fmt.Sprintf("/function/%s/?ms=%d", function, ms))
		return CheckStatus(status, 200, body, err)
	}}
}

// Resize sets the number of callers. Callers that are removed finish their current call.
func (p *CallerPool) Resize(n int) {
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
				err := p.Call(caller)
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

// StopAndCheck waits for the remaining calls and fails the test if any call failed. what labels the messages.
func (p *CallerPool) StopAndCheck(t *testing.T, what string) {
	t.Helper()
	p.Resize(0)
	p.wg.Wait()
	if p.failures > 0 {
		t.Errorf("%s: %d of %d calls failed, the first: %v", what, p.failures, p.calls, p.firstErr)
	}
	t.Logf("%s: %d calls", what, p.calls)
}

// CallFunctionAtRate is CallAtRate for short sync calls to a function.
func CallFunctionAtRate(
	ctx context.Context, c *cluster.Cluster, function string, perSecond int, stop <-chan struct{},
) (sent, failed int, first error) {
	return CallAtRate(ctx, perSecond, stop, func() error {
		status, body, err := c.Get(0, "/function/"+function+"/?ms=5")
		return CheckStatus(status, 200, body, err)
	})
}

// CallAtRate starts call perSecond times a second, without waiting for earlier calls, until stop is closed.
// It returns the number of calls and failures, and the first error.
func CallAtRate(
	ctx context.Context, perSecond int, stop <-chan struct{}, call func() error,
) (sent, failed int, first error) {
	var wg sync.WaitGroup
	var mu sync.Mutex
	tick := time.NewTicker(time.Second / time.Duration(perSecond))
	defer tick.Stop()
	for {
		select {
		case <-stop:
			wg.Wait()
			return sent, failed, first
		case <-ctx.Done():
			wg.Wait()
			return sent, failed, ctx.Err()
		case <-tick.C:
		}
		sent++
		wg.Go(func() {
			if err := call(); err != nil {
				mu.Lock()
				defer mu.Unlock()
				failed++
				if first == nil {
					first = err
				}
			}
		})
	}
}
