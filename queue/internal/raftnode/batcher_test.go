package raftnode

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/transport"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// newProposal returns a proposal (commands that must share one Raft log entry) with commandCount empty
// commands and a declared size of sizeBytes.
func newProposal(commandCount, sizeBytes int) *proposal {
	return &proposal{commands: make([][]byte, commandCount), sizeBytes: sizeBytes, result: make(chan proposalResult, 1)}
}

func TestTakeBatchRespectsEntryLimits(t *testing.T) {
	t.Parallel()
	const maxBytes = wire.MaxBatchBytes
	tests := []struct {
		name           string
		queued         []*proposal
		wantBatchSizes []int // proposals per entry
	}{
		{"empty queue", nil, nil},
		{"all fit into one entry", []*proposal{newProposal(1, 10), newProposal(5, 10), newProposal(1, 10)}, []int{3}},
		{"split at the byte limit", []*proposal{
			newProposal(1, maxBytes/2), newProposal(1, maxBytes/2), newProposal(1, 1),
		}, []int{2, 1}},
		// The limit, wire.MaxBatchOps, is 1024 commands.
		{"split at the command limit", []*proposal{
			newProposal(1000, 10), newProposal(24, 10), newProposal(1, 10),
		}, []int{2, 1}},
		{"oversized proposal gets its own entry", []*proposal{
			newProposal(1, 10), newProposal(1, 2*maxBytes), newProposal(1, 10),
		}, []int{1, 1, 1}},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			// The batcher is never run, so it needs no Node.
			b := newBatcher(nil)
			for _, p := range test.queued {
				if err := b.enqueue(p); err != nil {
					t.Fatal(err)
				}
			}
			var got []int
			for batch := b.takeBatch(); len(batch) > 0; batch = b.takeBatch() {
				got = append(got, len(batch))
			}
			if !slices.Equal(got, test.wantBatchSizes) {
				t.Fatalf("batch sizes = %v, want %v", got, test.wantBatchSizes)
			}
			if b.queuedBytes != 0 {
				t.Fatalf("queued bytes after the last batch = %d, want 0", b.queuedBytes)
			}
		})
	}
}

func TestOnlyQueuedProposalCanBeWithdrawn(t *testing.T) {
	t.Parallel()
	b := newBatcher(nil)
	first, second := newProposal(1, 10), newProposal(1, 10)
	for _, p := range []*proposal{first, second} {
		if err := b.enqueue(p); err != nil {
			t.Fatal(err)
		}
	}
	if !b.tryWithdraw(first) {
		t.Fatal("a waiting proposal could not be withdrawn")
	}
	if batch := b.takeBatch(); !slices.Equal(batch, []*proposal{second}) {
		t.Fatalf("takeBatch() = %v, want only the second proposal", batch)
	}
	if b.tryWithdraw(second) {
		t.Fatal("a submitted proposal was withdrawn, and would be reported as not submitted")
	}
}

func TestWaitingProposalJoinsTheNextOrGoesAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBatcher(nil)
		expectBatch := func(wantSize int, wantDelay time.Duration) {
			t.Helper()
			startedAt := time.Now()
			<-b.workReady
			batch := b.takeBatch()
			if delay := time.Since(startedAt); len(batch) != wantSize || delay != wantDelay {
				t.Errorf("got %d proposals after %v, want %d after %v", len(batch), delay, wantSize, wantDelay)
			}
			b.completeAll(batch, proposalResult{})
			synctest.Wait()
		}
		startWaiting := func(ctx context.Context) {
			go b.propose(ctx, make([][]byte, 1), maxSharingDelay)
			synctest.Wait()
			if batch := b.takeBatch(); batch != nil {
				t.Fatalf("takeBatch() = %v during the wait, want nil", batch)
			}
		}
		startWaiting(t.Context())
		expectBatch(1, maxSharingDelay)

		startWaiting(t.Context())
		go b.propose(t.Context(), make([][]byte, 1), 0)
		expectBatch(2, 0)

		ctx, cancel := context.WithCancel(t.Context())
		startWaiting(ctx)
		cancel()
		expectBatch(0, 0)
		if len(b.queue) != 0 {
			t.Errorf("%d withdrawn proposals stay queued and would delay a shutdown, want 0", len(b.queue))
		}
	})
}

func TestBatcherRejectsWhenFullOrClosed(t *testing.T) {
	t.Parallel()
	b := newBatcher(nil)
	if err := b.enqueue(newProposal(1, maxQueuedBytes)); err != nil {
		t.Fatal(err)
	}
	if err := b.enqueue(newProposal(1, 1)); !errors.Is(err, ErrBusy) {
		t.Fatalf("enqueue() on a full batcher = %v, want %v", err, ErrBusy)
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	b.close(canceled) // returns at once, although a proposal is still queued
	if err := b.enqueue(newProposal(1, 1)); !errors.Is(err, ErrStopped) {
		t.Fatalf("enqueue() on a closed batcher = %v, want %v", err, ErrStopped)
	}
}

func TestLogGrowthTriggersSnapshot(t *testing.T) {
	t.Parallel()
	growth := &logGrowth{snapshotDue: make(chan struct{}, 1)}
	// A snapshot is due after 1000 bytes or 100 entries.
	growth.setSnapshotThresholds(1000, 100)
	entry := func(sizeBytes int) []*raft.Log { return []*raft.Log{{Data: make([]byte, sizeBytes)}} }
	isSnapshotDue := func() bool {
		select {
		case <-growth.snapshotDue:
			return true
		default:
			return false
		}
	}
	growth.add(entry(999))
	if isSnapshotDue() {
		t.Fatal("a snapshot is due below the byte limit, want none")
	}
	growth.add(entry(1))
	if !isSnapshotDue() {
		t.Fatal("no snapshot is due at the byte limit, want one")
	}
	for range 40 {
		growth.add(entry(10))
	}
	// Trailing entries are those that the log keeps after a snapshot. The argument is how many bytes of them
	// to keep, and the result is the corresponding number of entries.
	if got := growth.resetAndCountTrailingEntries(250); got != 25 {
		t.Fatalf("trailing entries for 250 bytes of 10-byte entries = %d, want 25", got)
	}
	for range 100 {
		growth.add(entry(1))
	}
	if !isSnapshotDue() {
		t.Fatal("no snapshot is due at the entry limit, want one")
	}
	// However few bytes are asked for, the log keeps enough entries to fill one AppendEntries request.
	if got := growth.resetAndCountTrailingEntries(1); got != transport.MaxAppendEntries {
		t.Fatalf("trailing entries for 1 byte = %d, want %d", got, transport.MaxAppendEntries)
	}
}
