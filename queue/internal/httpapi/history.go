package httpapi

import (
	"context"
	"math"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	statsfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/stats"
	"github.com/slimfaas/slimfaas/shared/stats"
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
		return query, badRequest("range is hour or week.")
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
		return query, newRouteError(wire.Code_CODE_NOT_FOUND, "The statistics have no function "+query.function+".")
	}
	return query, nil
}

// period returns the time range that a response covers. dataStartUnixMs is the time within that range from
// which statistics exist.
func (q statsQuery) period(dataStartUnixMs int64) stats.Period {
	return stats.Period{Range: q.timeRange.String(), Now: q.nowUnixMs, Since: dataStartUnixMs}
}

// getHistory serves GET /history: calls, errors, wakes (starts of a function that was scaled to zero) and the
// mean number of replicas for each time step of the last hour or week.
func (r request) getHistory(ctx context.Context) (any, error) {
	var steps []statsfsm.Sums
	var dataStartUnixMs int64
	query, err := r.readStats(ctx, statsfsm.Hour, func(s *statsfsm.State, query statsQuery) {
		steps, dataStartUnixMs = s.SumsPerStep(query.function, query.timeRange, query.nowUnixMs)
	})
	if err != nil {
		return nil, err
	}
	history := stats.History{
		Period: query.period(dataStartUnixMs), From: query.timeRange.StartMs(query.nowUnixMs), Step: query.timeRange.StepMs(),
	}
	var total statsfsm.Sums
	for i, sums := range steps {
		stepStart := history.From + int64(i)*history.Step
		stepStats := toCountsAndAverages(sums, min(stepStart+history.Step, history.Now)-max(stepStart, dataStartUnixMs))
		history.Calls, history.Errors, history.CallMs = append(history.Calls, stepStats.Calls), append(history.Errors,
			stepStats.Errors), append(history.CallMs, stepStats.CallMs)
		history.Wakes, history.WakeMs = append(history.Wakes, stepStats.Wakes), append(history.WakeMs, stepStats.WakeMs)
		history.Replicas = append(history.Replicas, stepStats.Replicas)
		total.Add(sums)
	}
	history.Total = toCountsAndAverages(total, history.Now-dataStartUnixMs)
	return history, nil
}

// toCountsAndAverages converts sums that were collected over durationMs to the values that the API reports.
func toCountsAndAverages(s statsfsm.Sums, durationMs int64) stats.Totals {
	return stats.Totals{
		// ReplicaMs is the running time summed over all replicas, so Replicas is their mean number.
		Calls: s.Calls, Errors: s.Errors, Wakes: s.Wakes, Replicas: roundedMean(float64(s.ReplicaMs), float64(durationMs)),
		CallMs: roundedMean(1000*s.CallSeconds, float64(s.Calls)), WakeMs: roundedMean(1000*s.WakeSeconds, float64(s.Wakes)),
	}
}

// roundedMean returns sum/n rounded to four decimals, or 0 if n is not positive.
func roundedMean(sum, n float64) float64 {
	if n <= 0 {
		return 0
	}
	return math.Round(sum/n*1e4) / 1e4
}
