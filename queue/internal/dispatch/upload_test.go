package dispatch

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// putPart commits one part of the upload with this ID. An upload is a large request body that an edge stores in parts
// before it becomes a call. owner is that edge's session.
func (fx *fixture) putPart(id byte, owner *session, partNumber uint32) {
	fx.t.Helper()
	if r := fx.commit(raftcmd.PutPart{
		ID:      raftcmd.ID{id},
		Session: owner.ID,
		Number:  partNumber,
		Data:    []byte("part"),
	}); r[0].Code != fsm.OK {
		fx.t.Fatalf("result of part %d = %+v, want code OK", partNumber, r[0])
	}
}

// advanceInSteps advances the clock by d, one second at a time, while the given edges keep sending
// heartbeats.
func (fx *fixture) advanceInSteps(d time.Duration, edges ...*session) {
	fx.t.Helper()
	for end := fx.now.Add(d); fx.now.Before(end); {
		fx.now = fx.now.Add(time.Second)
		for _, s := range edges {
			s.lastSeenAt = fx.now
		}
		fx.proposeUntilIdle()
	}
}

func (fx *fixture) wantUploads(want int) {
	fx.t.Helper()
	if n, _ := fx.machine.UploadSizes(); n != want {
		fx.t.Errorf("%d uploads, want %d", n, want)
	}
}

// An upload is dropped after a minute without a new part (the default UploadIdleTimeout).
func TestIdleUploadIsDropped(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	// The 1 is the number of calls that the edge can deliver at a time, which does not matter for uploads.
	edge := fx.connectEdge("edge-0", 1)
	fx.putPart(1, edge, 0)
	fx.advanceInSteps(40*time.Second, edge)
	fx.putPart(2, edge, 0)
	fx.putPart(1, edge, 1) // a new part restarts the timeout
	if nextTickAt := fx.assigner.nextTickTime(); nextTickAt.After(fx.now.Add(time.Minute)) {
		t.Errorf("the next tick is in %s, want at most 1m", nextTickAt.Sub(fx.now))
	}
	fx.advanceInSteps(59*time.Second, edge)
	fx.wantUploads(2)
	fx.advanceInSteps(time.Second, edge)
	fx.wantUploads(0)
	fx.putPart(1, edge, 0)
	fx.wantUploads(1) // the id is free again
}

func TestNewLeaderRestartsUploadTimeouts(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	edge := fx.connectEdge("edge-0", 1)
	fx.putPart(1, edge, 0)
	fx.advanceInSteps(50*time.Second, edge)
	fx.changeLeader()
	// The new leader has its own object for the only session.
	for _, s := range fx.assigner.sessions {
		edge = s
	}
	fx.advanceInSteps(59*time.Second, edge)
	fx.wantUploads(1)
	fx.advanceInSteps(time.Second, edge)
	fx.wantUploads(0)
}

// A part that is committed while a DropUpload is being proposed keeps the upload alive.
func TestPartArrivingBeforeDropKeepsUpload(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	edge := fx.connectEdge("edge-0", 1)
	fx.putPart(1, edge, 0)
	fx.now = fx.now.Add(time.Minute)
	edge.lastSeenAt = fx.now
	// The tick finds the idle upload, and takeBatch returns the commands that the assigner wants to propose.
	fx.assigner.tick(fx.now)
	b := fx.assigner.takeBatch(fx.now)
	if len(b.uploadDrops) != 1 {
		t.Fatalf("the batch drops %d uploads, want 1", len(b.uploadDrops))
	}
	fx.putPart(1, edge, 1) // committed before the drop
	fx.assigner.onBatchCommitted(b, fx.commit(b.commands...), fx.now)
	fx.wantUploads(1)
	fx.advanceInSteps(time.Minute, edge)
	fx.wantUploads(0)
}

func TestFailedUploadDropIsRetried(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	edge := fx.connectEdge("edge-0", 1)
	fx.putPart(1, edge, 0)
	fx.now = fx.now.Add(time.Minute)
	edge.lastSeenAt = fx.now
	fx.assigner.tick(fx.now)
	fx.assigner.onBatchFailed(fx.assigner.takeBatch(fx.now))
	fx.proposeUntilIdle()
	fx.wantUploads(0)
}

func TestUploadsAreDroppedWithTheirSession(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	edge := fx.connectEdge("edge-0", 1)
	fx.putPart(1, edge, 0)
	fx.advanceInSteps(5 * time.Second) // without heartbeats, the session expires
	fx.wantUploads(0)
	if len(fx.assigner.uploads.byID) != 0 {
		t.Error("the upload is still tracked")
	}
}
