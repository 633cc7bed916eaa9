package replica

import (
	"errors"
	"fmt"
	"time"
)

// These errors explain why a request that was waiting for a replica got none.
var (
	// ErrTooManyPending means that the limit on pending requests is reached.
	ErrTooManyPending = errors.New("too many requests are waiting for a replica")
	// ErrWaitTimeout means that no replica became ready within the timeout.
	ErrWaitTimeout = errors.New("no replica was ready in time")
	// ErrFunctionRemoved means that the function was deleted while the request waited.
	ErrFunctionRemoved = errors.New("the function was removed")
	// ErrInvalidConfig means that the function's annotations are invalid, so no scaler starts it.
	ErrInvalidConfig = errors.New("the function's configuration is invalid")
	// ErrUnreachable means that the function runs where edges cannot connect to it.
	ErrUnreachable = errors.New("the function is unreachable")
	// ErrCrashLoop means that the function crashes at every start.
	ErrCrashLoop = errors.New("the function is in a crash loop")
)

// WaitTimes breaks down the wait for a cold start into consecutive phases. The zero value means that there
// was no wait.
type WaitTimes struct {
	Wake  time.Duration // until this edge saw the scaler raise the desired replica count above 0
	Start time.Duration // from then until a replica had an address
	Probe time.Duration // from then until the replica passed its readiness probe
}

// ServerTiming formats the phases as the value of a Server-Timing header, in milliseconds.
func (w WaitTimes) ServerTiming() string {
	ms := func(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
	return fmt.Sprintf("wake;dur=%.1f, start;dur=%.1f, probe;dur=%.1f", ms(w.Wake), ms(w.Start), ms(w.Probe))
}
