package dashboard

import "time"

// FunctionSummary holds the facts about a function that `slimfaas ls` shows in addition to its status.
type FunctionSummary struct {
	BlockedCalls uint64 `json:"Blocked,omitempty"`
	// SleepsAtUnixMs is when the function will scale to zero if it gets no more calls, or 0 if that is unknown.
	SleepsAtUnixMs int64  `json:"SleepsAt,omitempty"`
	DeadLetters    uint64 `json:"DeadLetters,omitempty"`
	// Connections counts the open TCP connections, across all edges.
	Connections int64 `json:"Connections,omitempty"`
	// Warning is the first warning about the function's annotations.
	Warning string `json:"Warning,omitempty"`
}

// summarize returns the summaries that are not empty, by function name. Unlike the dashboard, it predicts the
// sleep time right after a call too, because a list that is printed once cannot flicker.
func (c *Collector) summarize(rows []FunctionRow, now time.Time) map[string]FunctionSummary {
	summaries, isIdle := map[string]FunctionSummary{}, map[string]bool{}
	for i := range rows {
		row := &rows[i]
		summary := FunctionSummary{DeadLetters: row.DeadLetters, Connections: row.Connections, Warning: row.Warning}
		summary.BlockedCalls = row.BlockedCalls
		if summary != (FunctionSummary{}) {
			summaries[row.Name] = summary
		}
		if row.State == Ready && row.IsIdle && row.QueuedCalls == 0 {
			isIdle[row.Name] = true
		}
	}
	otherEdges := c.OtherEdgeIDs()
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
func (c *HealthChecker) Summaries() map[string]FunctionSummary {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.summaries
}
