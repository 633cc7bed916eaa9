package statestore

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// The process crashes at each step between receiving a snapshot and installing it.
func TestReceivedSnapshotIsInstalledOnlyIfOpenRequiresIt(t *testing.T) {
	t.Parallel()
	source, m := openTestStore(t), fsm.New()
	// The last two arguments of commitCall are the log index and the call's payload.
	commitCall(t, m, source, 1, "one")
	commitCall(t, m, source, 5, "five")
	encodedSnapshot := encodeSnapshot(t, source)

	dir := t.TempDir()
	reopen := func(minIndex uint64) *Store {
		t.Helper()
		// Open fails unless the state, or a received snapshot, reaches minIndex. nil means that there is no
		// Raft log to read payloads from.
		s, err := Open(dir, minIndex, nil)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	s, receiverMachine := reopen(0), fsm.New()
	commitCall(t, receiverMachine, s, 2, "own")
	incoming, err := s.ReceiveSnapshot()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := incoming.Write(encodedSnapshot[:len(encodedSnapshot)-10]); err != nil {
		t.Fatal(err)
	}
	// Crash while receiving: the snapshot is discarded.
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = reopen(0)
	if _, err := os.Stat(s.path(incomingFile)); !errors.Is(err, os.ErrNotExist) {
		t.Fatalf("Stat() of the partial snapshot: error = %v, want %v", err, os.ErrNotExist)
	}
	if got := s.DurableIndex(); got != 2 {
		t.Fatalf("DurableIndex() after a crash while receiving = %d, want 2", got)
	}
	// Crash before Raft has recorded the snapshot, which is received with log index 5: it is discarded.
	if err := receiveSnapshot(s, bytes.NewReader(encodedSnapshot), 5); err != nil {
		t.Fatalf("receiveSnapshot() failed: %v", err)
	}
	if !s.HasIncoming() {
		t.Fatal("HasIncoming() after receiving a snapshot = false, want true")
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = reopen(0)
	if got := s.DurableIndex(); got != 2 {
		t.Fatalf("DurableIndex() after a crash before Raft recorded the snapshot = %d, want 2", got)
	}
	if s.HasIncoming() {
		t.Fatal("HasIncoming() after a crash before Raft recorded the snapshot = true, want false")
	}
	// Crash after Raft has recorded it: Open requires its index and installs it.
	if err := receiveSnapshot(s, bytes.NewReader(encodedSnapshot), 7); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = reopen(7)
	// flushAndLoad writes the store to disk, and loads a new state machine from it.
	if got := s.DurableIndex(); got != 7 {
		t.Fatalf("DurableIndex() after a crash after Raft recorded the snapshot = %d, want 7", got)
	}
	if got, want := flushAndLoad(t, s).Hash(), m.Hash(); got != want {
		t.Fatalf("hash of the installed state = %x, want the sender's %x", got, want)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	// The log was compacted beyond the state, so the gap cannot be replayed.
	if _, err := Open(dir, 8, nil); !errors.Is(err, ErrLogGap) {
		t.Fatalf("older than the log goes back: %v", err)
	}
	s = reopen(7)
	commitCall(t, flushAndLoad(t, s), s, 8, "goes on")
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

// A snapshot is taken at log index 500, and the receiver is told that its index is 3. A follower shares the
// source's log, so it keeps the higher index. A backup may be restored onto any log, so it takes the index
// that it is told.
func TestInstalledIndexDependsOnPurpose(t *testing.T) {
	t.Parallel()
	source, m := openTestStore(t), fsm.New()
	commitCall(t, m, source, 500, "one")
	for _, c := range []struct {
		purpose   SnapshotPurpose
		wantIndex uint64
	}{{ForFollower, 500}, {ForBackup, 3}} {
		snapshot, err := source.Snapshot(c.purpose)
		if err != nil {
			t.Fatal(err)
		}
		var b bytes.Buffer
		if n, err := snapshot.WriteTo(&b); err != nil || n != snapshot.Size() {
			t.Fatalf("%d bytes, said %d: %v", n, snapshot.Size(), err)
		}
		snapshot.Release()
		s := openTestStore(t)
		if err := errors.Join(receiveSnapshot(s, &b, 3), s.InstallIncoming()); err != nil {
			t.Fatal(err)
		}
		if s.DurableIndex() != c.wantIndex {
			t.Fatalf("purpose %d is at %d, want %d", c.purpose, s.DurableIndex(), c.wantIndex)
		}
	}
}

// A layer is the store's in-memory write buffer.
func TestFullLayersAreWrittenInBackground(t *testing.T) {
	t.Parallel()
	s, m := openTestStore(t), fsm.New()
	payload := string(make([]byte, 1<<20))
	for index := range uint64(64) { // many layers
		commitCall(t, m, s, index+1, payload)
		if s.AppliedIndex() != index+1 || s.DurableIndex() > index+1 {
			t.Fatalf("applied %d, durable %d", s.AppliedIndex(), s.DurableIndex())
		}
	}
	if s.DurableIndex() < 30 {
		t.Fatalf("durable is %d of 64 MiB", s.DurableIndex())
	}
	if err := s.Flush(70); err != nil || s.DurableIndex() != 70 { // entries 65 to 70 stand for Raft's internal entries
		t.Fatalf("Flush(70) = %v with DurableIndex() = %d, want nil and 70", err, s.DurableIndex())
	}
	if flushAndLoad(t, s).Hash() != m.Hash() {
		t.Fatal("state differs")
	}
}

func TestOpenCompactsMostlyFreeFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, err := Open(dir, 0, nil)
	if err != nil {
		t.Fatal(err)
	}
	m := fsm.New()
	payload := string(make([]byte, 1<<20))
	for index := range uint64(90) {
		commitCall(t, m, s, index+1, payload)
	}
	if err := s.Flush(90); err != nil {
		t.Fatal(err)
	}
	for index := range uint64(89) {
		_, _, ops := m.Apply(91+index, raftcmd.Batch{
			Commands: []raftcmd.Command{raftcmd.Cancel{ID: raftcmd.ID{byte(index + 1)}}},
		})
		if err := s.Commit(91+index, ops); err != nil {
			t.Fatal(err)
		}
	}
	sizeBefore := s.Size()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	// 179 is the last log index: 90 calls were queued, and all but the last were cancelled.
	s, err = Open(dir, 179, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	if s.Size() > sizeBefore/8 || flushAndLoad(t, s).Hash() != m.Hash() {
		t.Fatalf("%d bytes, were %d; or another state", s.Size(), sizeBefore)
	}
	// Payloads are stored under the call's sequence number, which is 90 for the remaining call.
	if p, err := s.Payload(90); err != nil || string(p) != payload {
		t.Fatalf("Payload(90) = %d bytes, %v, want the %d bytes that were stored", len(p), err, len(payload))
	}
	commitCall(t, m, s, 180, "goes on")
}

func TestFullDiskIsRetriedButIOErrorIsFatal(t *testing.T) {
	t.Parallel()
	diskFullErr := fmt.Errorf("write state.db: %w", syscall.ENOSPC)
	synctest.Test(t, func(t *testing.T) {
		s, err := Open(t.TempDir(), 0, nil)
		if err != nil {
			t.Fatal(err)
		}
		failuresLeft := 3
		var injectedErr error
		s.mu.Lock()
		s.writeLayerFunc = func(l *layer) error {
			failuresLeft--
			if failuresLeft >= 0 {
				return diskFullErr
			}
			return errors.Join(injectedErr, s.writeLayer(l))
		}
		s.mu.Unlock()
		m := fsm.New()
		commitCall(t, m, s, 1, "one")
		startedAt := time.Now()
		if err := s.Flush(1); err != nil || failuresLeft != -1 || time.Since(startedAt) != 3*diskFullRetryInterval {
			t.Fatalf("after %v, %d attempts left: %v", time.Since(startedAt), failuresLeft, err)
		}
		injectedErr = syscall.EIO
		commitCall(t, m, s, 2, "two")
		if err := s.Flush(2); !errors.Is(err, syscall.EIO) {
			t.Fatalf("a broken disk: %v", err)
		}
		if err := s.Commit(3, nil); !errors.Is(err, syscall.EIO) {
			t.Fatalf("after it: %v", err)
		}
		if err := s.Close(); !errors.Is(err, syscall.EIO) {
			t.Fatalf("Close() = %v, want %v", err, syscall.EIO)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		s, err := Open(t.TempDir(), 0, nil)
		if err != nil {
			t.Fatal(err)
		}
		s.mu.Lock()
		s.writeLayerFunc = func(*layer) error { return diskFullErr }
		s.mu.Unlock()
		commitCall(t, fsm.New(), s, 1, "one")
		if err := s.Close(); !errors.Is(err, syscall.ENOSPC) { // does not wait for space
			t.Fatalf("Close() on a full disk = %v, want %v", err, syscall.ENOSPC)
		}
	})
}
