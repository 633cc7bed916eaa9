package statestore

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
)

// A seqMap maps sequence numbers to values. It must tell a stored nil value from an absent number.
func TestSeqMapMatchesBuiltinMap(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(3, 4))
	for range 50 {
		var seqs seqMap
		want := map[uint64][]byte{}
		seqRange := []uint64{10, 1000, 1 << 40}[random.IntN(3)]
		for range random.IntN(500) {
			seq := random.Uint64N(seqRange)
			value := []byte{byte(random.Uint32())}
			if random.IntN(4) == 0 {
				value = nil
			}
			// The value's position in the Raft log plays no part in this test.
			seqs.put(seq, value, fsm.LogLocation{})
			want[seq] = value
			probe := random.Uint64N(seqRange)
			got, known := seqs.get(probe)
			if value, present := want[probe]; known != present || string(got) != string(value) ||
				(got == nil) != (value == nil) {
				t.Fatalf("%d is %v (%t), want %v (%t)", probe, got, known, value, present)
			}
		}
		sorted := seqs.sorted()
		if len(sorted) != len(want) {
			t.Fatalf("%d numbers, want %d", len(sorted), len(want))
		}
		for i, seq := range slices.Sorted(maps.Keys(want)) {
			if sorted[i].seq != seq || string(sorted[i].value) != string(want[seq]) ||
				(sorted[i].value == nil) != (want[seq] == nil) {
				t.Fatalf("the %dth is %d, want %d", i, sorted[i].seq, seq)
			}
		}
	}
}
