package dashboard

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/util/notify"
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
	input     health.Input // from which issues were found
	summaries map[string]statusview.FunctionSummary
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
		c.input = snapshot.healthInput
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

// IssuesFor is like Issues, with remedies for a user of the named program. The default is slimfaas.
func (c *HealthChecker) IssuesFor(ctx context.Context, program string) (issues []health.Issue, ok bool) {
	if issues, ok = c.Issues(ctx); !ok || program == "" {
		return issues, ok
	}
	c.mu.Lock()
	input, observedAt := c.input, c.checkedAt
	c.mu.Unlock()
	input.Suggest.Program = program
	return health.Find(input, observedAt), true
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

// pollOnce queries the queue and the other edges, and waits for their responses.
func (c *Collector) pollOnce(ctx context.Context) {
	requested := c.functionsToQuery(time.Now())
	var queuePoll sync.WaitGroup
	queuePoll.Go(func() { c.pollQueue(ctx) })
	c.pollEdges(ctx, requested)
	queuePoll.Wait()
	// The responses may have revealed a problem that only all edges together can judge.
	needed := c.functionsToQuery(time.Now())
	if slices.ContainsFunc(needed, func(name string) bool {
		_, wasRequested := slices.BinarySearch(requested, name)
		return !wasRequested
	}) {
		c.pollEdges(ctx, needed)
	}
}

// functionsToQuery returns the sorted names of the functions whose issues also depend on the edges that see no problem.
// Their successes may outweigh another edge's failures, and their attempts show that a backlog is moving.
func (c *Collector) functionsToQuery(now time.Time) (names []string) {
	otherEdges := c.Roster.Peers()
	if !c.QueriesLoad || len(otherEdges) == 0 {
		return nil
	}
	c.mu.Lock()
	backlogs := c.backlogs
	c.mu.Unlock()
	for _, f := range c.Functions.All() {
		total := c.localLoad(f, now)
		c.peerLoads.addLoadTo(&total, now, otherEdges, f.Name())
		asyncCalls := backlogs[f.Name()]
		if total.recentCalls.MayBeFailing(now) || !asyncCalls.oldestDueAt.IsZero() || !asyncCalls.stall.Since.IsZero() {
			names = append(names, f.Name())
		}
	}
	return names
}

// pollEdges replaces the known load of the other edges. functions is the argument for QueryLoad.
func (c *Collector) pollEdges(ctx context.Context, functions []string) {
	c.peerLoads.reset()
	otherEdges := c.Roster.Peers()
	if len(otherEdges) == 0 {
		return
	}
	waitCtx, stopWaiting := context.WithCancel(ctx)
	defer stopWaiting()
	apply := func(m *wire.LoadReport) {
		if waitCtx.Err() != nil {
			return
		}
		c.peerLoads.applyReport(time.Now(), m)
		if !c.peerLoads.lacksFullReport(otherEdges) {
			stopWaiting()
		}
	}
	defer c.Edge.SubscribeLoadReports(apply)() // for the full reports, if requestLoad cannot send a query
	for range maxReportRequests {
		defer c.requestLoad(functions, apply)() // a late reply still counts
		if !notify.Sleep(waitCtx, reportTimeout) {
			return
		}
	}
}

// requestLoad sends a query. If that is not possible, as when it exceeds a bus message, it requests full reports.
func (c *Collector) requestLoad(functions []string, handle func(*wire.LoadReport)) (stop func()) {
	if c.QueriesLoad {
		if stop, err := c.Edge.QueryLoad(functions, handle); err == nil {
			return stop
		}
	}
	c.Edge.RequestLoadReports()
	return func() {}
}
