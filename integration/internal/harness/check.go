package harness

import (
	"errors"
	"testing"
	"time"
)

// ErrConditionNotMet is returned by a polled check whose condition does not hold yet.
var ErrConditionNotMet = errors.New("not yet")

// Sleep pauses for a duration that is part of the test's scenario, such as a client's think time or the
// length of a fault. Do not use it to wait for the system to reach a state; use Cluster.Eventually for that.
func Sleep(d time.Duration) { <-time.After(d) }

// Must fails the test immediately if err is not nil.
func Must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Receive returns the next value from a channel. It fails the test if none arrives within three minutes, which
// allows for a whole drain on a busy machine.
func Receive[T any](t *testing.T, ch <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-ch:
	case <-time.After(3 * WorkerTimeout):
		t.Fatal("timed out waiting for a value on the channel")
	}
	return v
}
