//go:build bench

package eventloop_test

import "testing"

// TestBenchRejectedPOSTs sends 100,000 POSTs that a replica in another network namespace rejects. None may fail.
func TestBenchRejectedPOSTs(t *testing.T) { runFloods(t, 100_000, floods[0]) }
