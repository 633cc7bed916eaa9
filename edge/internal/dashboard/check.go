package dashboard

import (
	"context"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// checkCacheTTL is how long the result of a check is reused, so that many requests cost no more than one.
	checkCacheTTL = time.Second
	// maxStaleCheckAge is how long an old result may stand in for a check that takes too long.
	maxStaleCheckAge = 5 * time.Minute
	// The other edges are asked for their load reports up to maxReportRequests times, waiting reportTimeout
	// each time.
	maxReportRequests = 3
	reportTimeout     = 200 * time.Millisecond
)

// Checker finds health issues on demand, for one-off callers such as a metrics scrape or slimfaas ls.
type Checker struct {
	collector *Collector
	requested notify.Signal

	mu        sync.Mutex // guards the fields below
	issues    []health.Issue
	checkedAt time.Time
	done      chan struct{} // closed when the running check ends; nil if none is running
}

// NewChecker returns a Checker. The collector must not be used by anything else.
func NewChecker(collector *Collector) *Checker {
	return &Checker{collector: collector, requested: notify.New()}
}

// Run performs the requested checks until ctx is done.
func (c *Checker) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.requested:
		}
		c.collector.pollOnce(ctx)
		issues := c.collector.Collect(time.Now()).allIssues
		c.mu.Lock()
		close(c.done)
		c.issues, c.checkedAt, c.done = issues, time.Now(), nil
		c.mu.Unlock()
	}
}

// Issues returns the current health issues, in the order of health.Find. If ctx is done before the check
// finishes, it returns the previous result, and the check continues for the next caller. known is false if
// there is no recent result.
func (c *Checker) Issues(ctx context.Context) (issues []health.Issue, known bool) {
	if done := c.startCheck(); done != nil {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.checkedAt) > maxStaleCheckAge {
		return nil, false
	}
	return c.issues, true
}

// startCheck starts a check unless one is running, and returns a channel that is closed when it ends. It
// returns nil if the last result is still fresh.
func (c *Checker) startCheck() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.done == nil && time.Since(c.checkedAt) > checkCacheTTL {
		c.done = make(chan struct{})
		c.requested.Send()
	}
	return c.done
}

// pollOnce queries the queue and the other edges once, and waits for their responses.
func (co *Collector) pollOnce(ctx context.Context) {
	var queue sync.WaitGroup
	queue.Go(func() { co.pollQueue(ctx) })
	defer queue.Wait()
	co.peers.reset()
	others := co.OtherEdges()
	if len(others) == 0 {
		return
	}
	waitCtx, stopWaiting := context.WithCancel(ctx)
	defer stopWaiting()
	defer co.SubscribeLoads(func(m *wire.LoadReport) {
		co.peers.applyReport(time.Now(), m)
		if !co.peers.lacksFullReport(others) {
			stopWaiting()
		}
	})()
	for range maxReportRequests {
		co.RequestLoads()
		if !notify.Pause(waitCtx, reportTimeout) {
			return
		}
	}
}
