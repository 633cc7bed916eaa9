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
	// maxStaleCheckAge is the maximum age of a previous result that Issues returns if the running check has
	// not finished in time.
	maxStaleCheckAge = 5 * time.Minute
	// The other edges are asked for their load reports up to maxReportRequests times, waiting reportTimeout
	// each time.
	maxReportRequests = 3
	reportTimeout     = 200 * time.Millisecond
)

// HealthChecker finds health issues on demand, for one-off callers such as a metrics scrape or slimfaas ls.
type HealthChecker struct {
	collector      *Collector
	checkRequested notify.Signal

	mu        sync.Mutex // guards the fields below
	issues    []health.Issue
	notes     []health.Issue
	summaries map[string]FunctionSummary
	checkedAt time.Time
	checkDone chan struct{} // closed when the running check ends; nil if none is running
}

// NewHealthChecker returns a HealthChecker. The collector must not be used by anything else.
func NewHealthChecker(collector *Collector) *HealthChecker {
	return &HealthChecker{collector: collector, checkRequested: notify.NewSignal()}
}

// Run performs the requested checks until ctx is done.
func (c *HealthChecker) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.checkRequested:
		}
		c.collector.pollOnce(ctx)
		snapshot := c.collector.Collect(time.Now())
		issues, summaries := snapshot.allIssues, c.collector.summarize(snapshot.Functions, time.Now())
		c.mu.Lock()
		c.summaries = summaries
		c.notes = snapshot.Notes
		close(c.checkDone)
		c.issues, c.checkedAt, c.checkDone = issues, time.Now(), nil
		c.mu.Unlock()
	}
}

// Issues returns the current health issues, most severe first. If ctx is done before the check finishes, it
// returns the previous result, and the check continues for the next caller. ok is false if there is no recent
// result.
func (c *HealthChecker) Issues(ctx context.Context) (issues []health.Issue, ok bool) {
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

// Notes returns the notes from the latest check. The caller must not modify them.
func (c *HealthChecker) Notes() []health.Issue {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.notes
}

// startCheck starts a check unless one is running, and returns a channel that is closed when it ends. It
// returns nil if the last result is still fresh.
func (c *HealthChecker) startCheck() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.checkDone == nil && time.Since(c.checkedAt) > checkCacheTTL {
		c.checkDone = make(chan struct{})
		c.checkRequested.Send()
	}
	return c.checkDone
}

// pollOnce queries the queue and the other edges once, and waits for their responses.
func (c *Collector) pollOnce(ctx context.Context) {
	var queuePoll sync.WaitGroup
	queuePoll.Go(func() { c.pollQueue(ctx) })
	defer queuePoll.Wait()
	c.peerLoads.reset()
	otherEdges := c.OtherEdgeIDs()
	if len(otherEdges) == 0 {
		return
	}
	waitCtx, stopWaiting := context.WithCancel(ctx)
	defer stopWaiting()
	defer c.SubscribeLoadReports(func(m *wire.LoadReport) {
		c.peerLoads.applyReport(time.Now(), m)
		if !c.peerLoads.lacksFullReport(otherEdges) {
			stopWaiting()
		}
	})()
	for range maxReportRequests {
		c.RequestLoadReports()
		if !notify.Sleep(waitCtx, reportTimeout) {
			return
		}
	}
}
