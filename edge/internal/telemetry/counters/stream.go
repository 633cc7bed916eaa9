package counters

import "time"

// longLivedAfter is how long any response of unknown length must stay open to count as a long-lived stream.
const longLivedAfter = 10 * time.Second

// Stream describes a response of unknown length. The zero value stands for any other response.
type Stream struct {
	StartedAt time.Time // when the header arrived
	// IsStanding is true for server-sent events and upgraded connections, which are meant to stay open.
	IsStanding bool
	// IsBroken is true if the replica cut the response short, whether or not it was being stopped.
	IsBroken bool
}

// NewStandingStream returns the Stream of an event stream or an upgraded connection whose header is sent now.
func NewStandingStream() Stream { return Stream{StartedAt: time.Now(), IsStanding: true} }

// MetricLatency returns the part of a request's duration that counts as latency in the Prometheus metrics. For a
// standing stream, that is the time until its header. A download keeps its whole time.
func (s Stream) MetricLatency(receivedAt time.Time, duration time.Duration) time.Duration {
	if s.IsStanding {
		return s.StartedAt.Sub(receivedAt)
	}
	return duration
}

// Latency returns the part of a call's duration that counts as latency in the dashboard and the statistics. For a
// long-lived stream, that is the time until its header.
func (s Stream) Latency(receivedAt time.Time, duration time.Duration) (latency time.Duration, isLongLived bool) {
	if s.StartedAt.IsZero() {
		return duration, false
	}
	untilHeader := s.StartedAt.Sub(receivedAt)
	if s.IsStanding || duration-untilHeader > longLivedAfter {
		return untilHeader, true
	}
	return duration, false
}
