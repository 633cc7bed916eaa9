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
	window    statsfsm.Range
	nowUnixMs int64
}

// readStats parses the request into a statsQuery, and calls read with the current statistics. defaultRange
// applies if the request has no range parameter.
func (r request) readStats(
	ctx context.Context, defaultRange statsfsm.Range, read func(*statsfsm.State, statsQuery),
) (statsQuery, error) {
	query := statsQuery{function: r.function, window: defaultRange}
	switch strings.ToLower(r.query.Get("range")) {
	case "":
	case "hour":
		query.window = statsfsm.Hour
	case "week":
		query.window = statsfsm.Week
	default:
		return query, badRequest("range is hour or week.")
	}
	known := false
	if err := r.Read(ctx, func(m *fsm.Machine) {
		state := fsm.StateOf[*statsfsm.State](m)
		query.nowUnixMs = max(time.Now().UnixMilli(), m.Now())
		known = query.function == "" || state.HasFunction(query.function)
		read(state, query)
	}); err != nil {
		return query, err
	}
	if reason := r.StatsUnavailable(); reason != "" {
		return query, newRouteError(wire.Code_CODE_CONFLICT, reason)
	}
	if !known {
		return query, newRouteError(wire.Code_CODE_NOT_FOUND, "The statistics have no function "+query.function+".")
	}
	return query, nil
}

func (q statsQuery) period(since int64) stats.Period {
	return stats.Period{Range: q.window.String(), Now: q.nowUnixMs, Since: since}
}

// getHistory serves GET /history: the figures for each time step of the range.
func (r request) getHistory(ctx context.Context) (any, error) {
	var steps []statsfsm.Sums
	var since int64
	query, err := r.readStats(ctx, statsfsm.Hour, func(s *statsfsm.State, query statsQuery) {
		steps, since = s.Steps(query.function, query.window, query.nowUnixMs)
	})
	if err != nil {
		return nil, err
	}
	h := stats.History{Period: query.period(since), From: query.window.From(query.nowUnixMs), Step: query.window.Step()}
	var total statsfsm.Sums
	for i, sums := range steps {
		stepStart := h.From + int64(i)*h.Step
		f := figuresOf(sums, min(stepStart+h.Step, h.Now)-max(stepStart, since))
		h.Calls, h.Errors, h.CallMs = append(h.Calls, f.Calls), append(h.Errors, f.Errors), append(h.CallMs, f.CallMs)
		h.Wakes, h.WakeMs = append(h.Wakes, f.Wakes), append(h.WakeMs, f.WakeMs)
		h.Replicas = append(h.Replicas, f.Replicas)
		total.Add(sums)
	}
	h.Total = figuresOf(total, h.Now-since)
	return h, nil
}

// figuresOf converts sums that cover ms milliseconds to counts and averages.
func figuresOf(s statsfsm.Sums, ms int64) stats.Figures {
	return stats.Figures{
		Calls: s.Calls, Errors: s.Errors, Wakes: s.Wakes, Replicas: roundedMean(float64(s.ReplicaMs), float64(ms)),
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
