package harness

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

// CallerPool keeps a given number of calls in flight. Each of its callers starts a new call as soon as the
// previous one has finished.
type CallerPool struct {
	Call         func(callerIndex int) error
	stopChannels []chan struct{}
	wg           sync.WaitGroup

	mu                      sync.Mutex // guards the fields below
	callCount, failureCount int
	firstErr                error
}

// NewCallerPool returns an empty pool whose callers are spread over the first edgeCount edges. Each call asks
// the function to wait callDurationMs before it responds.
func NewCallerPool(c *cluster.Cluster, edgeCount int, function string, callDurationMs int) *CallerPool {
	return &CallerPool{Call: func(callerIndex int) error {
		status, body, err := c.Get(callerIndex%edgeCount, fmt.Sprintf("/function/%s/?ms=%d", function, callDurationMs))
		return CheckStatus(status, 200, body, err)
	}}
}

// Resize sets the number of callers. Callers that are removed finish their current call.
func (p *CallerPool) Resize(n int) {
	for len(p.stopChannels) > n {
		last := len(p.stopChannels) - 1
		close(p.stopChannels[last])
		p.stopChannels = p.stopChannels[:last]
	}
	for len(p.stopChannels) < n {
		callerIndex, stop := len(p.stopChannels), make(chan struct{})
		p.stopChannels = append(p.stopChannels, stop)
		p.wg.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				err := p.Call(callerIndex)
				p.mu.Lock()
				p.callCount++
				if err != nil {
					p.failureCount++
					if p.firstErr == nil {
						p.firstErr = err
					}
				}
				p.mu.Unlock()
			}
		})
	}
}

// StopAndCheck waits for the remaining calls and fails the test if any call failed. label prefixes the
// messages.
func (p *CallerPool) StopAndCheck(t *testing.T, label string) {
	t.Helper()
	p.Resize(0)
	p.wg.Wait()
	if p.failureCount > 0 {
		t.Errorf("%s: %d of %d calls failed, the first: %v", label, p.failureCount, p.callCount, p.firstErr)
	}
	t.Logf("%s: %d calls", label, p.callCount)
}

// CallFunctionAtRate sends synchronous calls of 5 ms to a function at a fixed rate, until stop is closed. It
// returns the same results as CallAtRate.
func CallFunctionAtRate(
	ctx context.Context, c *cluster.Cluster, function string, callsPerSecond int, stop <-chan struct{},
) (sentCount, failedCount int, firstErr error) {
	return CallAtRate(ctx, callsPerSecond, stop, func() error {
		status, body, err := c.Get(0, "/function/"+function+"/?ms=5")
		return CheckStatus(status, 200, body, err)
	})
}

// CallAtRate runs call at a fixed rate, without waiting for earlier calls, until stop is closed. It returns
// the number of calls and failures, and the first error.
func CallAtRate(
	ctx context.Context, callsPerSecond int, stop <-chan struct{}, call func() error,
) (sentCount, failedCount int, firstErr error) {
	var wg sync.WaitGroup
	var mu sync.Mutex
	tick := time.NewTicker(time.Second / time.Duration(callsPerSecond))
	defer tick.Stop()
	for {
		select {
		case <-stop:
			wg.Wait()
			return sentCount, failedCount, firstErr
		case <-ctx.Done():
			wg.Wait()
			return sentCount, failedCount, ctx.Err()
		case <-tick.C:
		}
		sentCount++
		wg.Go(func() {
			if err := call(); err != nil {
				mu.Lock()
				defer mu.Unlock()
				failedCount++
				if firstErr == nil {
					firstErr = err
				}
			}
		})
	}
}
