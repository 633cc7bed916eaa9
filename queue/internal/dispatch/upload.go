package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// uploadTracker times out uploads, on the Raft leader. An upload is a large request body that an edge stores in parts
// before it submits the call. An abandoned upload is normally dropped when the edge's session with the queue ends. The
// timeout covers an edge that keeps its session but stops sending parts.
type uploadTracker struct {
	byID         map[raftcmd.ID]*trackedUpload
	idleTimeout  time.Duration    // an upload without a new part for this long is dropped
	nextExpiryAt time.Time        // no upload times out earlier
	pendingDrops []*trackedUpload // uploads whose DropUpload has yet to be proposed
}

// trackedUpload is the state of an upload since its latest part. Each part replaces it with a new value.
type trackedUpload struct {
	fsm.Upload
	lastPartAt    time.Time // when this leader saw the latest part, or became leader
	isDropPending bool      // the drop is being proposed
}

func newUploadTracker(m *fsm.Machine, now time.Time, idleTimeout time.Duration) uploadTracker {
	u := uploadTracker{byID: map[raftcmd.ID]*trackedUpload{}, idleTimeout: idleTimeout}
	for _, upload := range m.Uploads() {
		u.onUploadChanged(upload, now)
	}
	return u
}

// onUploadChanged handles an upload that has received a part or has ended.
func (u *uploadTracker) onUploadChanged(upload fsm.Upload, now time.Time) {
	if upload.Ended {
		delete(u.byID, upload.ID)
		return
	}
	if len(u.byID) == 0 || now.Add(u.idleTimeout).Before(u.nextExpiryAt) {
		u.nextExpiryAt = now.Add(u.idleTimeout)
	}
	u.byID[upload.ID] = &trackedUpload{Upload: upload, lastPartAt: now}
}

// tick adds timed-out uploads to pendingDrops.
func (u *uploadTracker) tick(now time.Time) {
	if len(u.byID) == 0 || u.nextExpiryAt.After(now) {
		return
	}
	u.nextExpiryAt = now.Add(u.idleTimeout)
	for _, upload := range u.byID {
		expiresAt := upload.lastPartAt.Add(u.idleTimeout)
		switch {
		case upload.isDropPending:
		case expiresAt.After(now):
			u.nextExpiryAt = minTime(u.nextExpiryAt, expiresAt)
		default:
			upload.isDropPending = true
			u.pendingDrops = append(u.pendingDrops, upload)
		}
	}
}

// takeDrops returns up to limit DropUpload commands for the next batch to be proposed to Raft. It also
// returns the affected uploads, which the caller passes to requeueDrops if the proposal fails.
//
// Each command carries the log index of the upload's latest part. If another part arrives first, that index
// no longer matches, and the state machine keeps the upload.
func (u *uploadTracker) takeDrops(limit int) (drops []*trackedUpload, commands []raftcmd.Command) {
	n := min(len(u.pendingDrops), limit)
	for _, upload := range u.pendingDrops[:n] {
		if u.byID[upload.ID] == upload {
			drops = append(drops, upload)
			commands = append(commands, raftcmd.DropUpload{ID: upload.ID, LastPartIndex: upload.LastPartIndex})
		}
	}
	u.pendingDrops = dropFirst(u.pendingDrops, n)
	return drops, commands
}

// requeueDrops puts drops back for the next batch after their proposal failed or its outcome is unknown.
func (u *uploadTracker) requeueDrops(drops []*trackedUpload) {
	u.pendingDrops = append(u.pendingDrops, drops...)
}
