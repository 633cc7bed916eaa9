package fsm

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// The backlog is a compact store for calls that are unchanged since they were accepted. Calls are added in
// order and removed in random order. The backlog must find exactly the calls that a plain map holds after the
// same operations, and must release its memory when it is drained.
func TestBacklogMatchesMapModel(t *testing.T) {
	testkit.SkipUnderRace(t)
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	b := backlog{positionByID: newIDTable()}
	id := func(seq uint64) (id raftcmd.ID) {
		binary.BigEndian.PutUint64(id[4:], seq)
		return id
	}
	isPresent := map[uint64]bool{}
	remove := func(seq uint64) {
		position, ok := b.find(id(seq))
		if ok != isPresent[seq] {
			t.Fatalf("call %d: found %t, want %t", seq, ok, isPresent[seq])
		}
		if ok {
			compact := b.remove(position)
			if compact.seq != seq {
				t.Fatalf("seq of the removed call = %d, want %d", compact.seq, seq)
			}
			if compact.id != id(seq) {
				t.Fatalf("ID of the removed call = %s, want %s", compact.id, id(seq))
			}
			delete(isPresent, seq)
		}
	}
	seq := uint64(0)
	for range 3 { // fill, then drain
		for range 40_000 {
			seq++
			// sizeAndExternalBit packs the payload size and a flag. Its value does not matter here.
			b.add(compactCall{id: id(seq), seq: seq, sizeAndExternalBit: uint32(seq)}, 0)
			isPresent[seq] = true
			if random.IntN(3) == 0 {
				remove(1 + random.Uint64N(seq+10))
			}
		}
		lastSeq, iteratedCount := uint64(0), 0
		for compact := range b.all() {
			if compact.seq <= lastSeq {
				t.Fatalf("all() yields call %d after %d, want ascending order", compact.seq, lastSeq)
			}
			if !isPresent[compact.seq] {
				t.Fatalf("all() yields call %d, which was removed", compact.seq)
			}
			lastSeq = compact.seq
			iteratedCount++
		}
		if iteratedCount != len(isPresent) {
			t.Fatalf("all() yields %d calls, want %d", iteratedCount, len(isPresent))
		}
		if b.callCount != iteratedCount {
			t.Fatalf("callCount = %d, want %d", b.callCount, iteratedCount)
		}
		for s := range isPresent {
			remove(s)
		}
		if b.approxBytes() > 64<<10 {
			t.Fatalf("the drained backlog takes %d bytes, want at most 64 KiB", b.approxBytes())
		}
		if b.callCount != 0 {
			t.Fatalf("callCount of the drained backlog = %d, want 0", b.callCount)
		}
	}
}

// The state is stored as records (key-value pairs in buckets). Machine.Hash, which is updated incrementally,
// must equal the sum of the records' hashes, and must change if any bit of the state does.
func TestStateHashIsSumOfRecordHashes(t *testing.T) {
	t.Parallel()
	machineWithCalls := func(payload string, functions ...string) *Machine {
		m := New()
		for i, f := range functions {
			m.Apply(uint64(i+1), raftcmd.Batch{Commands: []raftcmd.Command{
				raftcmd.Accept{ID: raftcmd.ID{byte(i)}, Function: f, Payload: []byte(payload)},
			}})
		}
		return m
	}
	m := machineWithCalls("payload", "a", "b", "a")
	var wantHash uint64
	if err := m.forEachRecord(func(o Op) error {
		wantHash += recordHash(o.Bucket, o.Key, o.Value)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if m.Hash() != wantHash {
		t.Fatalf("Hash() = %x, want the sum of the record hashes, %x", m.Hash(), wantHash)
	}
	// The values are indexes into the list below; -1 stands for m.
	stateByHash := map[uint64]int{m.Hash(): -1}
	for i, other := range []*Machine{
		New(), machineWithCalls("pbyload", "a", "b", "a"), machineWithCalls("payload", "b", "a", "a"),
		machineWithCalls("payload", "a", "b"),
		machineWithCalls("payload", "a", "b", "a", "a"),
	} {
		if previousState, ok := stateByHash[other.Hash()]; ok {
			t.Fatalf("states %d and %d have the same hash", i, previousState)
		}
		stateByHash[other.Hash()] = i
	}
	key := numberKey(7)
	for length := range 40 {
		value := make([]byte, length)
		baseHash := recordHash(BucketCall, key, value)
		for bit := range length * 8 {
			value[bit/8] ^= 1 << (bit % 8)
			if recordHash(BucketCall, key, value) == baseHash {
				t.Fatalf("flipping bit %d of %d bytes does not change the record's hash", bit, length)
			}
			value[bit/8] ^= 1 << (bit % 8)
		}
		if recordHash(BucketCall, key, append(value, 0)) == baseHash {
			t.Fatalf("appending a zero to %d bytes does not change the record's hash", length)
		}
		if recordHash(BucketLock, key, value) == baseHash {
			t.Fatalf("moving %d bytes to another bucket does not change the record's hash", length)
		}
	}
}

// approxBytes returns the approximate memory usage of the backlog.
func (b *backlog) approxBytes() int {
	slots := 0
	for i := range b.positionByID.shards {
		slots += len(b.positionByID.shards[i].slots)
	}
	// chunkOrder has one element for each allocated chunk of calls. A compactCall takes 40 bytes, and a slot
	// of the ID table 8.
	return len(b.chunkOrder)*callsPerChunk*40 + slots*8
}
