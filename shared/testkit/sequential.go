package testkit

import "testing"

// Sequential marks a CPU-heavy test that uses no concurrency, and skips it under the race detector, which
// would find nothing and be many times slower. It has nothing to do with t.Parallel. `make unit` finds the
// packages that call Sequential and runs their tests again without the detector.
func Sequential(t testing.TB) {
	t.Helper()
	if raceDetectorEnabled {
		t.Skip("sequential: runs without the race detector")
	}
}
