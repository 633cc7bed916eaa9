package testkit

import "testing"

// SkipUnderRace skips a CPU-heavy test without concurrency when the race detector is on, which would find
// nothing and be many times slower. `make no-race` runs the tests that call it, if its list has their package.
func SkipUnderRace(t testing.TB) {
	t.Helper()
	if raceDetectorEnabled {
		t.Skip("this test runs without the race detector")
	}
}
