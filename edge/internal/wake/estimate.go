package wake

import "time"

// startEstimator estimates how long a function's cold start takes from earlier ones. It is guarded by
// waitQueue.mu.
type startEstimator struct {
	startedAt time.Time     // zero if no start is in progress
	typical   time.Duration // moving average; 0 until a start has completed
}

// begin records the beginning of a cold start. Later requests join the start in progress, unless it has taken
// ten times the typical duration and is presumed abandoned.
func (s *startEstimator) begin(now time.Time) {
	if s.startedAt.IsZero() || s.typical > 0 && now.Sub(s.startedAt) > 10*s.typical {
		s.startedAt = now
	}
}

func (s *startEstimator) end(now time.Time) {
	if s.startedAt.IsZero() {
		return
	}
	took := now.Sub(s.startedAt)
	s.startedAt = (time.Time{})
	if s.typical == 0 {
		s.typical = took
		return
	}
	s.typical = (2*s.typical + took) / 3
}

// remaining estimates the time left of the start in progress, or of one that would begin now. It is never
// negative.
func (s *startEstimator) remaining(now time.Time) (left time.Duration, known bool) {
	if s.typical == 0 {
		return 0, false
	}
	if s.startedAt.IsZero() {
		return s.typical, true
	}
	return max(0, s.typical-now.Sub(s.startedAt)), true
}
