package fsm

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// Calls are added in order and removed in random order. The backlog must find exactly the calls that a map
// holds, and release its memory when it is drained.
func TestBacklogMatchesMapModel(t *testing.T) {
	testkit.Sequential(t)
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	b := backlog{index: newTable()}
	id := func(seq uint64) (id raftcmd.ID) {
		binary.BigEndian.PutUint64(id[4:], seq)
		return id
	}
	present := map[uint64]bool{}
	remove := func(seq uint64) {
		position, ok := b.find(id(seq))
		if ok != present[seq] {
			t.Fatalf("call %d: found %t, want %t", seq, ok, present[seq])
		}
		if ok {
			if p := b.remove(position); p.seq != seq || p.id != id(seq) {
				t.Fatalf("removed %+v, want %d", p, seq)
			}
			delete(present, seq)
		}
	}
	seq := uint64(0)
	for range 3 { // fill, then drain
		for range 40_000 {
			seq++
			b.add(compactCall{id: id(seq), seq: seq, size: uint32(seq)})
			present[seq] = true
			if random.IntN(3) == 0 {
				remove(1 + random.Uint64N(seq+10))
			}
		}
		last, n := uint64(0), 0
		for p := range b.all() {
			if p.seq <= last || !present[p.seq] {
				t.Fatalf("%d after %d", p.seq, last)
			}
			last = p.seq
			n++
		}
		if n != len(present) || b.size != n {
			t.Fatalf("iterated %d calls, size is %d, want %d", n, b.size, len(present))
		}
		for s := range present {
			remove(s)
		}
		if b.approxBytes() > 64<<10 || b.size != 0 {
			t.Fatalf("%d bytes for %d calls", b.approxBytes(), b.size)
		}
	}
}

// The incrementally updated hash must equal the sum of the record hashes, and must change if any bit of the
// state does.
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
	var want uint64
	if err := m.forEachRecord(func(o Op) error { want += recordHash(o.Bucket, o.Key, o.Value); return nil }); err != nil {
		t.Fatal(err)
	}
	if m.Hash() != want {
		t.Fatalf("hash is %x, sum of record hashes is %x", m.Hash(), want)
	}
	seen := map[uint64]int{m.Hash(): -1}
	for i, other := range []*Machine{
		New(), machineWithCalls("pbyload", "a", "b", "a"), machineWithCalls("payload", "b", "a", "a"),
		machineWithCalls("payload", "a", "b"),
		machineWithCalls("payload", "a", "b", "a", "a"),
	} {
		if previous, ok := seen[other.Hash()]; ok {
			t.Fatalf("states %d and %d have the same hash", i, previous)
		}
		seen[other.Hash()] = i
	}
	key := numberKey(7)
	for length := range 40 {
		value := make([]byte, length)
		base := recordHash(BucketCall, key, value)
		for bit := range length * 8 {
			value[bit/8] ^= 1 << (bit % 8)
			if recordHash(BucketCall, key, value) == base {
				t.Fatalf("bit %d of %d bytes changes nothing", bit, length)
			}
			value[bit/8] ^= 1 << (bit % 8)
		}
		if recordHash(BucketCall, key, append(value, 0)) == base || recordHash(BucketLock, key, value) == base {
			t.Fatal("length or bucket changes nothing")
		}
	}
}

// approxBytes returns the approximate memory usage of the backlog.
func (b *backlog) approxBytes() int {
	slots := 0
	for i := range b.index.shards {
		slots += len(b.index.shards[i].slots)
	}
	return len(b.chunkOrder)*chunkSize*40 + slots*8
}
