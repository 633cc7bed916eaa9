package httpapi

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	statsfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/stats"
	"github.com/slimfaas/slimfaas/shared/api/stats"
	"github.com/slimfaas/slimfaas/shared/util/histogram"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// statsQuery selects a part of the statistics.
type statsQuery struct {
	function  string // empty selects all functions
	timeRange statsfsm.Range
	nowUnixMs int64
}

// readStats builds a statsQuery from the request's function name and range parameter, and calls read with the
// current statistics. defaultRange applies if the parameter is absent. If readStats returns an error, the
// caller must discard whatever read has collected.
func (r request) readStats(
	ctx context.Context, defaultRange statsfsm.Range, read func(*statsfsm.State, statsQuery),
) (statsQuery, error) {
	query := statsQuery{function: r.function, timeRange: defaultRange}
	switch strings.ToLower(r.query.Get("range")) {
	case "":
	case "hour":
		query.timeRange = statsfsm.Hour
	case "week":
		query.timeRange = statsfsm.Week
	default:
		return query, badRequest("The range parameter must be hour or week.")
	}
	isKnownFunction := false
	if err := r.ReadState(ctx, func(m *fsm.Machine) {
		state := fsm.StateOf[*statsfsm.State](m)
		// The statistics are dated by the state machine's clock, which may be ahead of this node's.
		query.nowUnixMs = max(time.Now().UnixMilli(), m.NowUnixMs())
		isKnownFunction = query.function == "" || state.HasFunction(query.function)
		read(state, query)
	}); err != nil {
		return query, err
	}
	if reason := r.StatsUnavailableReason(); reason != "" {
		return query, newRouteError(wire.Code_CODE_CONFLICT, reason)
	}
	if !isKnownFunction {
		return query, newRouteError(wire.Code_CODE_NOT_FOUND, "There are no statistics for function "+query.function+".")
	}
	return query, nil
}

// period returns the time range that a response covers. dataStartUnixMs is the time within that range from
// which statistics exist.
func (q statsQuery) period(dataStartUnixMs int64) stats.Period {
	return stats.Period{Range: q.timeRange.String(), Now: q.nowUnixMs, Since: dataStartUnixMs}
}

// getHistory serves GET /history: calls, errors, cold starts, their durations and the mean number of replicas
// for each time step of the last hour or week.
func (r request) getHistory(ctx context.Context) (any, error) {
	var storedSteps []statsfsm.Sums
	var durations statsfsm.DurationSnapshot
	var dataStartUnixMs int64
	query, err := r.readStats(ctx, statsfsm.Hour, func(s *statsfsm.State, query statsQuery) {
		storedSteps, dataStartUnixMs = s.SumsPerStep(query.function, query.timeRange, query.nowUnixMs)
		durations = s.SnapshotDurations(query.function, query.timeRange, query.nowUnixMs)
	})
	if err != nil {
		return nil, err
	}
	storedFromMs, storedStepMs := query.timeRange.StartMs(query.nowUnixMs), query.timeRange.StepMs()
	stepMs, err := parseStep(r.query.Get("step"), storedStepMs, int64(len(storedSteps))*storedStepMs)
	if err != nil {
		return nil, err
	}
	history := stats.History{Period: query.period(dataStartUnixMs), From: storedFromMs / stepMs * stepMs, Step: stepMs}
	steps := make([]historyStep, (history.Now-history.From)/stepMs+1)
	stepAt := func(unixMs int64) *historyStep { return &steps[(unixMs-history.From)/stepMs] }
	for i, sums := range storedSteps {
		stepAt(storedFromMs + int64(i)*storedStepMs).sums.Add(sums)
	}
	durations.MergeInto(func(unixMs int64) *statsfsm.Durations { return &stepAt(unixMs).durations })
	fillHistory(&history, steps)
	r.fillBacklog(&history, query)
	return history, nil
}

// fillBacklog adds the backlog to h, whose other time series are set.
func (r request) fillBacklog(h *stats.History, query statsQuery) {
	if r.Backlog() == nil {
		return
	}
	peaks, sinceMs := r.Backlog().Peaks(query.function, query.timeRange, h.Now)
	h.Backlog = make([]uint64, len(h.Calls))
	h.BacklogSince = max(sinceMs, h.Since)
	for i, peak := range peaks {
		atMs := query.timeRange.StartMs(h.Now) + int64(i)*query.timeRange.StepMs()
		step := &h.Backlog[(atMs-h.From)/h.Step]
		*step = max(*step, peak)
	}
}

// parseStep converts the step parameter, in seconds, to milliseconds. The default is the stored step.
func parseStep(parameter string, storedStepMs, rangeMs int64) (stepMs int64, err error) {
	if parameter == "" {
		return storedStepMs, nil
	}
	seconds, err := strconv.ParseInt(parameter, 10, 32)
	stepMs = seconds * 1000
	if err != nil || stepMs <= 0 || stepMs > rangeMs || stepMs%storedStepMs != 0 {
		return 0, badRequest(fmt.Sprintf("The step parameter must be a multiple of %d seconds, up to %d for this range.",
			storedStepMs/1000, rangeMs/1000))
	}
	return stepMs, nil
}

// historyStep holds the statistics of one or more stored steps.
type historyStep struct {
	sums      statsfsm.Sums
	durations statsfsm.Durations
}

// fillHistory sets the time series and the total of h, whose period and step length are set.
func fillHistory(h *stats.History, steps []historyStep) {
	var total historyStep
	for i := range steps {
		step, startMs := &steps[i], h.From+int64(i)*h.Step
		t := step.totals(min(startMs+h.Step, h.Now) - max(startMs, h.Since))
		h.Calls, h.Errors, h.Wakes = append(h.Calls, t.Calls), append(h.Errors, t.Errors), append(h.Wakes, t.Wakes)
		h.CallMs, h.WakeMs = append(h.CallMs, t.CallMs), append(h.WakeMs, t.WakeMs)
		h.CallP50Ms, h.CallP95Ms = append(h.CallP50Ms, t.CallP50Ms), append(h.CallP95Ms, t.CallP95Ms)
		h.WakeP50Ms, h.WakeP95Ms = append(h.WakeP50Ms, t.WakeP50Ms), append(h.WakeP95Ms, t.WakeP95Ms)
		h.Replicas = append(h.Replicas, t.Replicas)
		total.sums.Add(step.sums)
		total.durations.Calls.Add(&step.durations.Calls)
		total.durations.Wakes.Add(&step.durations.Wakes)
	}
	h.Total = total.totals(h.Now - h.Since)
	if h.Total.CallSamples == 0 {
		h.CallP50Ms = nil
		h.CallP95Ms = nil
	}
	if h.Total.WakeSamples == 0 {
		h.WakeP50Ms = nil
		h.WakeP95Ms = nil
	}
}

// totals converts statistics that were collected over durationMs to the values that the API reports.
func (s *historyStep) totals(durationMs int64) stats.Totals {
	t := stats.Totals{
		Calls:  s.sums.Calls,
		Errors: s.sums.Errors,
		Wakes:  s.sums.Wakes,
		// ReplicaMs is the running time summed over all replicas, so Replicas is their mean number.
		Replicas:    roundedMean(float64(s.sums.ReplicaMs), float64(durationMs)),
		CallMs:      roundedMean(1000*s.sums.CallSeconds, float64(s.sums.Calls)),
		WakeMs:      roundedMean(1000*s.sums.WakeSeconds, float64(s.sums.Wakes)),
		CallSamples: s.durations.Calls.Count(),
		WakeSamples: s.durations.Wakes.Count(),
	}
	t.CallP50Ms, t.CallP95Ms = percentilesMs(&s.durations.Calls, t.Calls, t.CallMs)
	t.WakeP50Ms, t.WakeP95Ms = percentilesMs(&s.durations.Wakes, t.Wakes, t.WakeMs)
	return t
}

// percentilesMs returns the percentiles of h, which covers some or all of count events with the given mean.
func percentilesMs(h *histogram.Histogram, count uint64, meanMs float64) (p50, p95 float64) {
	if count == 1 && h.Count() == 1 && meanMs > 0 { // the exact value is known, as is common for cold starts
		return meanMs, meanMs
	}
	toMs := func(d time.Duration) float64 {
		return float64(d.Round(100*time.Nanosecond)) / float64(time.Millisecond)
	}
	return toMs(h.Percentile(50)), toMs(h.Percentile(95))
}

// roundedMean returns sum/n rounded to four decimals, or 0 if n is not positive.
func roundedMean(sum, n float64) float64 {
	if n <= 0 {
		return 0
	}
	return math.Round(sum/n*1e4) / 1e4
}
