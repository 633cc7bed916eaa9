// Package backlog keeps the history of how many async calls and stream messages wait for each function. Every queue
// node samples its own copy of the state into memory, so the history costs no log entry and survives a change of
// leader, but not a restart of the node.
package backlog

import (
	"math"
	"sync"

	"github.com/slimfaas/slimfaas/queue/internal/fsm/stats"
)

var ranges = [...]stats.Range{stats.Hour, stats.Week}

// point is a step in which the backlog has changed. last holds until the next point.
type point struct{ step, peak, last uint32 }

// series has the points of each range, oldest first.
type series [len(ranges)][]point

// History holds the backlogs of the last hour and the last week. The zero value is ready for concurrent use.
type History struct {
	mu         sync.Mutex
	byFunction map[string]*series // "" is the sum of all functions
	sinceMs    int64
}

// Record notes the backlogs at a time. A function that is missing has none.
func (h *History) Record(backlogs map[string]uint64, nowMs int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.byFunction == nil {
		h.byFunction = map[string]*series{"": {}}
		h.sinceMs = nowMs
	}
	var total uint64
	for name, count := range backlogs {
		total += count
		if count > 0 && h.byFunction[name] == nil {
			h.byFunction[name] = &series{}
		}
	}
	for name, s := range h.byFunction {
		count := backlogs[name]
		if name == "" {
			count = total
		}
		for _, r := range ranges {
			s[r] = addSample(s[r], uint32(nowMs/r.StepMs()), uint32(min(count, math.MaxUint32)))
			s[r] = dropBefore(s[r], uint32(r.StartMs(nowMs)/r.StepMs()))
		}
		if name != "" && len(s[stats.Week]) == 0 {
			delete(h.byFunction, name)
		}
	}
}

func addSample(points []point, step, count uint32) []point {
	for len(points) > 0 && points[len(points)-1].step > step { // the clock was set back
		points = points[:len(points)-1]
	}
	newest := &point{}
	if len(points) > 0 {
		newest = &points[len(points)-1]
	}
	switch {
	case newest.last == count:
	case newest.step == step:
		newest.peak = max(newest.peak, count)
		newest.last = count
	default:
		points = append(points, point{step: step, peak: max(newest.last, count), last: count})
	}
	return points
}

// dropBefore drops the points that have no effect on firstStep or a later one.
func dropBefore(points []point, firstStep uint32) []point {
	for len(points) > 0 && points[0].step < firstStep {
		isSuperseded := len(points) > 1 && points[1].step <= firstStep
		if points[0].last > 0 && !isSuperseded {
			break
		}
		points = points[1:]
	}
	return points
}

// Peaks returns a function's highest backlog in each step of the range that ends at nowMs, and the time of the first
// sample. An empty name selects all functions together.
func (h *History) Peaks(name string, r stats.Range, nowMs int64) (peaks []uint64, sinceMs int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var points []point
	if s := h.byFunction[name]; s != nil {
		points = s[r]
	}
	var current point
	for step := uint32(r.StartMs(nowMs) / r.StepMs()); step <= uint32(nowMs/r.StepMs()); step++ {
		for len(points) > 0 && points[0].step <= step {
			current = points[0]
			points = points[1:]
		}
		peak := current.last
		if current.step == step {
			peak = current.peak
		}
		peaks = append(peaks, uint64(peak))
	}
	return peaks, h.sinceMs
}
