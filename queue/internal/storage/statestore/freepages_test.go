package statestore

import (
	"bytes"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
)

// partStore writes and deletes the parts of bodies, and remembers which exist.
type partStore struct {
	*Store
	t      *testing.T
	random *rand.ChaCha8
	index  uint64
	parts  map[uint64][]byte // by sequence number
}

func newPartStore(t *testing.T) *partStore {
	return &partStore{Store: openTestStore(t), t: t, random: rand.NewChaCha8([32]byte{1}), parts: map[uint64][]byte{}}
}

// change adds parts of up to 256 KiB, deletes those for which isDeleted is true, and flushes.
func (s *partStore) change(addCount int, isDeleted func(seq uint64) bool) {
	s.t.Helper()
	s.index++
	var ops []fsm.Op
	for seq := range s.parts {
		if isDeleted(seq) {
			delete(s.parts, seq)
			ops = append(ops, fsm.Op{Bucket: fsm.BucketPayload, Key: fsm.PartKey(seq, 0)})
		}
	}
	for i := range addCount {
		seq := s.index*1000 + uint64(i)
		s.parts[seq] = make([]byte, 1+s.random.Uint64()%(256<<10))
		_, _ = s.random.Read(s.parts[seq]) // never fails
		ops = append(ops, fsm.Op{Bucket: fsm.BucketPayload, Key: fsm.PartKey(seq, 0), Value: s.parts[seq]})
	}
	if err := s.Commit(s.index, ops); err != nil {
		s.t.Fatal(err)
	}
	if err := s.Flush(s.index); err != nil {
		s.t.Fatal(err)
	}
}

func (s *partStore) release(mayDelayWrites bool) {
	s.t.Helper()
	if err := s.ReleaseFreePages(0, mayDelayWrites); err != nil {
		s.t.Errorf("ReleaseFreePages() failed: %v", err)
	}
}

func (s *partStore) checkParts(store *Store) {
	s.t.Helper()
	for seq, want := range s.parts {
		got, err := store.BodyPart(seq, 0)
		if err != nil {
			s.t.Fatalf("BodyPart(%d) failed: %v", seq, err)
		}
		if !bytes.Equal(got, want) {
			s.t.Fatalf("part %d has changed", seq)
		}
	}
	if err := store.Verify(); err != nil {
		s.t.Fatalf("Verify() failed: %v", err)
	}
}

func never(uint64) bool { return false }

func TestFreePagesAreReleasedBetweenLiveOnes(t *testing.T) {
	t.Parallel()
	for _, mayDelayWrites := range []bool{false, true} {
		s := newPartStore(t)
		s.change(100, never)
		s.change(0, func(seq uint64) bool { return seq%2 == 0 })
		s.release(mayDelayWrites)
		fileBytes, freeBytes := s.FileSize()
		if got, want := disk.AllocatedBytes(s.dir), fileBytes-freeBytes+minReleaseBytes; got > want {
			t.Errorf("the file takes %d bytes, want at most %d", got, want)
		}
		s.change(20, never) // into the holes
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		reopened, err := Open(s.dir, s.index, nil)
		if err != nil {
			t.Fatalf("Open() of a file with holes failed: %v", err)
		}
		t.Cleanup(func() { _ = reopened.Close() })
		s.checkParts(reopened)
	}
}

func TestOpenSnapshotKeepsItsPages(t *testing.T) {
	t.Parallel()
	s := newPartStore(t)
	s.change(40, never)
	snapshot, err := s.Snapshot(ForFollower)
	if err != nil {
		t.Fatal(err)
	}
	s.change(0, func(uint64) bool { return true })
	s.release(true)
	var encoded bytes.Buffer
	_, err = snapshot.WriteTo(&encoded) // verifies every payload
	snapshot.Release()
	if err != nil {
		t.Fatalf("WriteTo() after the parts were deleted failed: %v", err)
	}
	s.release(true)
	if got := disk.AllocatedBytes(s.dir); got > minReleaseBytes {
		t.Errorf("after the snapshot, the empty file takes %d bytes, want at most %d", got, minReleaseBytes)
	}
}

func TestReleaseBesideWritesDamagesNothing(t *testing.T) {
	t.Parallel()
	s := newPartStore(t)
	var isDone atomic.Bool
	var releaser sync.WaitGroup
	defer releaser.Wait()
	defer isDone.Store(true)
	releaser.Go(func() {
		for i := 0; !isDone.Load(); i++ {
			s.release(i%2 == 0)
		}
	})
	for round := range uint64(30) {
		s.change(16, func(seq uint64) bool { return (seq+round)%3 != 0 })
		s.checkParts(s.Store)
	}
}
