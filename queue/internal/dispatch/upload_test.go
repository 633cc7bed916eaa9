package dispatch

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

func (w *fixture) putPart(id byte, owner *session, number uint32) {
	w.t.Helper()
	if r := w.commit(raftcmd.PutPart{ID: raftcmd.ID{id}, Session: owner.ID, Number: number, Data: []byte("part")}); r[0].Code != fsm.OK {
		w.t.Fatalf("part %d: %+v", number, r[0])
	}
}

// advanceInSteps advances the clock by d, one second at a time, while the given edges keep sending
// heartbeats.
func (w *fixture) advanceInSteps(d time.Duration, edges ...*session) {
	w.t.Helper()
	for end := w.now.Add(d); w.now.Before(end); {
		w.now = w.now.Add(time.Second)
		for _, s := range edges {
			s.lastSeen = w.now
		}
		w.proposeUntilIdle()
	}
}

func (w *fixture) wantUploads(want int) {
	w.t.Helper()
	if n, _ := w.machine.UploadSizes(); n != want {
		w.t.Errorf("%d uploads, want %d", n, want)
	}
}

func TestIdleUploadIsDropped(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	e := w.connectEdge("edge-0", 1)
	w.putPart(1, e, 0)
	w.advanceInSteps(40*time.Second, e)
	w.putPart(2, e, 0)
	w.putPart(1, e, 1) // a new part restarts the timeout
	if next := w.assigner.nextTickTime(); next.After(w.now.Add(time.Minute)) {
		t.Errorf("the next tick is too late, in %s", next.Sub(w.now))
	}
	w.advanceInSteps(59*time.Second, e)
	w.wantUploads(2)
	w.advanceInSteps(time.Second, e)
	w.wantUploads(0)
	w.putPart(1, e, 0)
	w.wantUploads(1) // the id is free again
}

func TestNewLeaderRestartsUploadTimeouts(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	e := w.connectEdge("edge-0", 1)
	w.putPart(1, e, 0)
	w.advanceInSteps(50*time.Second, e)
	w.changeLeader()
	for _, s := range w.assigner.sessions {
		e = s
	}
	w.advanceInSteps(59*time.Second, e)
	w.wantUploads(1)
	w.advanceInSteps(time.Second, e)
	w.wantUploads(0)
}

// A part that is committed while a DropUpload is being proposed keeps the upload alive.
func TestPartArrivingBeforeDropKeepsUpload(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	e := w.connectEdge("edge-0", 1)
	w.putPart(1, e, 0)
	w.now = w.now.Add(time.Minute)
	e.lastSeen = w.now
	w.assigner.tick(w.now)
	b := w.assigner.nextBatch(w.now)
	if len(b.uploadDrops) != 1 {
		t.Fatalf("batch %+v", b)
	}
	w.putPart(1, e, 1) // committed before the drop
	w.assigner.onBatchCommitted(b, w.commit(b.commands...), w.now)
	w.wantUploads(1)
	w.advanceInSteps(time.Minute, e)
	w.wantUploads(0)
}

func TestFailedUploadDropIsRetried(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	e := w.connectEdge("edge-0", 1)
	w.putPart(1, e, 0)
	w.now = w.now.Add(time.Minute)
	e.lastSeen = w.now
	w.assigner.tick(w.now)
	w.assigner.onBatchFailed(w.assigner.nextBatch(w.now))
	w.proposeUntilIdle()
	w.wantUploads(0)
}

func TestUploadsAreDroppedWithTheirSession(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	e := w.connectEdge("edge-0", 1)
	w.putPart(1, e, 0)
	w.advanceInSteps(5 * time.Second) // no heartbeat
	w.wantUploads(0)
	if len(w.assigner.uploads.byID) != 0 {
		t.Error("the upload is still tracked")
	}
}
