package wake

import "time"

// startEstimator estimates the duration of a function's cold start from its earlier starts. It is guarded by
// waitQueue.mu.
type startEstimator struct {
	startedAt       time.Time     // zero if no start is in progress
	typicalDuration time.Duration // moving average; 0 until a start has completed
}

// beginColdStart records the beginning of a cold start. If one is already in progress it does nothing, unless
// that one has taken ten times the typical duration and is presumed abandoned.
func (s *startEstimator) beginColdStart(now time.Time) {
	if s.startedAt.IsZero() || (s.typicalDuration > 0 && now.Sub(s.startedAt) > 10*s.typicalDuration) {
		s.startedAt = now
	}
}

// endColdStart adds the duration of the start in progress, if any, to the moving average.
func (s *startEstimator) endColdStart(now time.Time) {
	if s.startedAt.IsZero() {
		return
	}
	duration := now.Sub(s.startedAt)
	s.startedAt = (time.Time{})
	if s.typicalDuration == 0 {
		s.typicalDuration = duration
		return
	}
	s.typicalDuration = (2*s.typicalDuration + duration) / 3
}

// estimateRemaining estimates the time left of the start in progress, or of one that would begin now. It is
// never negative. ok is false until a first start has completed.
func (s *startEstimator) estimateRemaining(now time.Time) (timeLeft time.Duration, ok bool) {
	if s.typicalDuration == 0 {
		return 0, false
	}
	if s.startedAt.IsZero() {
		return s.typicalDuration, true
	}
	return max(0, s.typicalDuration-now.Sub(s.startedAt)), true
}
