package statestore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestPayloadsAreReferencedUntilCompaction(t *testing.T) {
	testkit.Sequential(t)
	t.Parallel()
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	w := newPayloadModel(t, seed, true)
	layersWithReferences, blocks := 0, 0
	for i := range 60 {
		w.commitRandomLayer()
		w.check()
		_, size, err := w.s.OldestReference()
		if err != nil {
			t.Fatal(err)
		}
		if size > 0 {
			layersWithReferences++
		}
		if i%4 == 3 {
			w.compactLog()
			blocks = max(blocks, w.check())
		}
		if i%10 == 9 {
			w.reopen()
			w.check()
		}
	}
	if layersWithReferences < 20 || blocks < 3 {
		t.Errorf("%d layers with references, never more than %d blocks: this tests nothing", layersWithReferences, blocks)
	}
	if err := w.s.ReleaseLog(w.index); err != nil {
		t.Fatal(err)
	}
	w.check()
	if first, size, err := w.s.OldestReference(); first != 0 || size != 0 || err != nil {
		t.Errorf("%d bytes from entry %d on are still in the log: %v", size, first, err)
	}
}

// newModelWithReference returns a store whose only payload, number 7, is a reference to log entry 1.
func newModelWithReference(t *testing.T) (w *payloadModel, payload []byte) {
	t.Helper()
	w = newPayloadModel(t, 1, true)
	payload = w.randomBytes(1000)
	w.index, w.lastSeq = 1, 7
	op := fsm.Op{Bucket: fsm.BucketPayload, Key: seqKey(7), Value: payload, Source: fsm.Source{Index: 1, Offset: 5}}
	if err := errors.Join(w.log.Append(1, [][][]byte{{[]byte("entry"), payload}}), w.s.Commit(1, []fsm.Op{op}),
		w.s.Flush(1)); err != nil {
		t.Fatal(err)
	}
	if first, size, err := w.s.OldestReference(); first != 1 || size != 1000 || err != nil {
		t.Fatalf("%d bytes are referred to, from entry %d on: %v", size, first, err)
	}
	return w, payload
}

func TestSnapshotIncludesReferencedPayloads(t *testing.T) {
	t.Parallel()
	w, payload := newModelWithReference(t)
	snapshot, err := w.s.Snapshot(ForFollower)
	if err != nil {
		t.Fatal(err)
	}
	defer snapshot.Release()
	other := newPayloadModel(t, 1, false)
	incoming, err := other.s.Receive()
	if err != nil {
		t.Fatal(err)
	}
	var content bytes.Buffer
	if _, err := snapshot.WriteTo(&content); err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(incoming, &content); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(incoming.Finish(1), other.s.InstallIncoming()); err != nil {
		t.Fatal(err)
	}
	for _, s := range []*Store{w.s, other.s} {
		if got, err := s.Payload(7); err != nil || !bytes.Equal(got, payload) {
			t.Errorf("%d bytes, want %d: %v", len(got), len(payload), err)
		}
	}
	w.commitRandomLayer() // references are written again after the snapshot
	if _, size, err := w.s.OldestReference(); size == 0 || err != nil {
		t.Errorf("%d bytes are referred to after the snapshot: %v", size, err)
	}
}

func TestDanglingReferenceIsAnError(t *testing.T) {
	t.Parallel()
	w, _ := newModelWithReference(t)
	if err := errors.Join(w.log.Append(2, [][][]byte{{[]byte("entry")}}), w.log.TruncateFront(1)); err != nil {
		t.Fatal(err)
	}
	if _, err := w.s.Payload(7); !errors.Is(err, ErrDamaged) {
		t.Errorf("reading what the log has lost: %v", err)
	}
	if err := w.s.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(w.dir, 1, readableLog{w.log}); !errors.Is(err, ErrBehindLog) {
		t.Errorf("opening it: %v", err)
	}
	if _, err := Open(w.dir, 1, nil); !errors.Is(err, ErrBehindLog) {
		t.Errorf("opening it without a log: %v", err)
	}
}

func TestCorruptReferencedPayloadIsDetected(t *testing.T) {
	t.Parallel()
	w, payload := newModelWithReference(t)
	files, err := filepath.Glob(filepath.Join(w.logDir, "*.log"))
	if err != nil || len(files) != 1 {
		t.Fatal(files, err)
	}
	content, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	content[bytes.Index(content, payload)+500] ^= 4
	if err := os.WriteFile(files[0], content, fileMode); err != nil {
		t.Fatal(err)
	}
	if _, err := w.s.Payload(7); !errors.Is(err, ErrDamaged) {
		t.Errorf("reading it: %v", err)
	}
	if err := w.s.ReleaseLog(1); !errors.Is(err, ErrDamaged) {
		t.Errorf("bringing it into the file: %v", err)
	}
}

func TestPayloadsAreReadableDuringCompaction(t *testing.T) {
	t.Parallel()
	w := newPayloadModel(t, 3, true)
	for range 10 {
		w.commitRandomLayer()
	}
	ctx, cancel := context.WithCancel(t.Context())
	var reading sync.WaitGroup
	for range 4 {
		reading.Go(func() {
			for ctx.Err() == nil {
				for seq, want := range w.live {
					if got, err := w.s.Payload(seq); err != nil || !bytes.Equal(got, want) {
						t.Errorf("payload %d: %d bytes, want %d: %v", seq, len(got), len(want), err)
						return
					}
				}
			}
		})
	}
	for upTo := range w.index {
		if err := errors.Join(w.s.ReleaseLog(upTo+1), w.log.TruncateFront(upTo+1)); err != nil {
			t.Error(err)
		}
	}
	cancel()
	reading.Wait()
	w.check()
}

// compactOnReadLog is a Log that calls compact just before its first read.
type compactOnReadLog struct {
	Log
	done    atomic.Bool
	compact func()
}

func (l *compactOnReadLog) ReadData(index uint64, offset uint32, part []byte) error {
	if !l.done.Swap(true) {
		l.compact() // calls ReadData again
	}
	return l.Log.ReadData(index, offset, part)
}

func TestReadRetriesAfterConcurrentCompaction(t *testing.T) {
	t.Parallel()
	w, payload := newModelWithReference(t)
	log := &compactOnReadLog{Log: w.s.log}
	log.compact = func() {
		if err := errors.Join(w.s.ReleaseLog(1), w.log.TruncateFront(1)); err != nil {
			t.Error(err)
		}
	}
	w.s.log = log
	if got, err := w.s.Payload(7); err != nil || !bytes.Equal(got, payload) {
		t.Errorf("%d bytes, want %d: %v", len(got), len(payload), err)
	}
}

func TestReleasedEntriesAreNotReferenced(t *testing.T) {
	t.Parallel()
	w := newPayloadModel(t, 1, true)
	payload := w.randomBytes(1000)
	op := fsm.Op{Bucket: fsm.BucketPayload, Key: seqKey(7), Value: payload, Source: fsm.Source{Index: 1, Offset: 5}}
	if err := errors.Join(w.log.Append(1, [][][]byte{{[]byte("entry"), payload}}), w.s.Commit(1, []fsm.Op{op}),
		w.s.ReleaseLog(1), w.log.TruncateFront(1), w.s.Flush(1)); err != nil {
		t.Fatal(err)
	}
	if got, err := w.s.Payload(7); err != nil || !bytes.Equal(got, payload) {
		t.Errorf("%d bytes, want %d: %v", len(got), len(payload), err)
	}
}
