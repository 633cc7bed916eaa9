package dashboard

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/api/statusview"
)

// summarize returns the summaries that are not empty, by function name. Unlike the dashboard, it predicts the
// sleep time right after a call too, because a list that is printed once cannot flicker.
func (c *Collector) summarize(rows []FunctionRow, now time.Time) map[string]statusview.FunctionSummary {
	summaries, isIdle := map[string]statusview.FunctionSummary{}, map[string]bool{}
	for i := range rows {
		row := &rows[i]
		summary := statusview.FunctionSummary{
			DeadLetters: row.DeadLetters,
			Connections: row.Connections,
			Warning:     row.Warning,
		}
		summary.BlockedCalls = row.BlockedCalls
		if summary != (statusview.FunctionSummary{}) {
			summaries[row.Name] = summary
		}
		if row.State == Ready && row.IsIdle && row.QueuedCalls == 0 {
			isIdle[row.Name] = true
		}
	}
	otherEdges := c.Roster.Peers()
	for _, f := range c.Functions.All() {
		if !isIdle[f.Name()] {
			continue
		}
		totalLoad := c.localLoad(f, now)
		c.peerLoads.addLoadTo(&totalLoad, now, otherEdges, f.Name())
		if !totalLoad.isIncomplete && totalLoad.inFlight+totalLoad.pendingRequests == 0 {
			summary := summaries[f.Name()]
			summary.SleepsAtUnixMs = unixMilliOrZero(predictSleepTime(f, totalLoad.lastActiveAt, now))
			summaries[f.Name()] = summary
		}
	}
	return summaries
}

// Summaries returns the summaries from the latest check, by function name. The caller must not modify them.
func (c *HealthChecker) Summaries() map[string]statusview.FunctionSummary {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.summaries
}
