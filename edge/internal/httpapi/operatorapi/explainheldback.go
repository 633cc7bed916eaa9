package operatorapi

import (
	"context"
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// addHeldBackCalls adds a function's rate limit and its blocked ordering keys to the scaler's explanation.
func (o Routes) addHeldBackCalls(ctx context.Context, f *replica.Function, e *statusview.Explanation) {
	name := f.Name()
	limit := f.Spec().Configuration.DefaultAsync.RateLimit
	if limit == "" && !hasAsyncCalls(&e.Inputs) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, scalerTimeout)
	defer cancel()
	report, _ := o.Queue.DemandWithHealth(ctx) // the explanation is useful without it
	var demand *wire.FunctionDemand
	for _, d := range report.GetFunctions() {
		if d.GetFunction() == name {
			demand = d
		}
	}
	if limit != "" {
		e.RateLimit = describeRateLimit(limit, demand)
	}
	e.OrderingKeys = describeBlockedKeys(demand, time.Now())
}

func hasAsyncCalls(calls *statusview.DecisionInputs) bool {
	return calls.Queued+calls.Running+calls.AwaitingCallback+calls.Delayed > 0
}

// describeRateLimit states a limit, and how long it makes the backlog take. d may be nil.
func describeRateLimit(limit function.RateLimit, d *wire.FunctionDemand) string {
	interval, isValid := limit.Interval()
	backlog := d.GetQueued() + d.GetRateLimited() + d.GetBlocked()
	switch {
	case d.GetRateLimit() == "" && d.GetQueued()+d.GetRunning()+d.GetWaiting() > 0:
		return string(limit) + ", but the queue does not apply it yet; if this lasts, upgrade the queue nodes"
	case !isValid:
		return "invalid, so async calls wait"
	case backlog == 0:
		return string(limit)
	}
	const maxShown = 100 * 365 * 24 * time.Hour // avoids an overflow
	remaining := time.Duration(min(backlog-1, uint64(maxShown/interval))) * interval
	if d.GetQueued() == 0 { // a wait beyond the interval is some call's delay, which may be unrelated to the backlog
		remaining += min(time.Duration(d.GetNextTryInMs())*time.Millisecond, interval)
	}
	text := fmt.Sprintf("%s; at this rate, the backlog of %d will be done in %s", limit, backlog,
		userinput.FormatDuration(max(remaining.Round(time.Second), time.Second)))
	if d.GetBlocked() > 0 {
		text += ", or later if ordering keys hold it up"
	}
	return text
}

// describeBlockedKeys returns a line for each key that the queue has named, and one for the other blocked calls.
func describeBlockedKeys(d *wire.FunctionDemand, now time.Time) (lines []string) {
	remaining := d.GetBlocked()
	for _, key := range d.GetBlockedKeys() {
		holder := key.GetHolder()
		line := fmt.Sprintf("%q: %d blocked by %s", holder.GetOrderingKey(), key.GetBlocked(),
			health.DescribeKeyHolder(holder))
		if wait := time.UnixMilli(holder.GetNextTryUnixMs()).Sub(now).Round(time.Second); wait > 0 {
			line += " and is due in " + userinput.FormatDuration(wait)
		}
		if key.GetFillsWindow() {
			line += fmt.Sprintf("; with %d blocked messages, the rest of the stream waits too", streams.MaxBlockedMessages)
		}
		lines = append(lines, line)
		remaining -= min(remaining, key.GetBlocked())
	}
	if remaining > 0 && len(lines) > 0 {
		lines = append(lines, fmt.Sprintf("and %d more blocked", remaining))
	}
	return lines
}
