package counters

import "time"

// longLivedAfter is how long any response of unknown length must stay open to count as a long-lived stream.
const longLivedAfter = 10 * time.Second

// Stream describes a response of unknown length. The zero value stands for any other response.
type Stream struct {
	StartedAt time.Time // when the header arrived
	// IsStanding is true for server-sent events and upgraded connections, which are meant to stay open.
	IsStanding bool
}

// Latency returns the part of a call's duration that counts as latency. For a long-lived stream, that is the time
// until its header.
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
