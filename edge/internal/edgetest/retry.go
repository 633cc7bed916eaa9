package edgetest

import (
	"testing"
	"time"
)

// RetryWithLongerTimeout runs a scenario in which a short timeout must not expire. A busy machine can stall the test
// for longer than that timeout, so a scenario that returns an error gets up to two more attempts with longer ones.
//
// The scenario must derive its pauses from timeout, so that a real fault fails every attempt.
func RetryWithLongerTimeout(t testing.TB, shortest time.Duration, scenario func(timeout time.Duration) error) {
	t.Helper()
	for _, timeout := range []time.Duration{shortest, shortest + time.Second, shortest + 4*time.Second} {
		err := scenario(timeout)
		if err == nil {
			return
		}
		t.Logf("with a timeout of %v: %v", timeout, err)
	}
	t.Error("the scenario failed with every timeout")
}
