package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// uploads are bodies that no accept has taken yet, timed by this leader. Usually an upload ends
// with its edge's session. Without this timer, an upload would stay for ever if a live edge stopped
// sending parts.
type uploads struct {
	by   map[raftcmd.ID]*uploading
	idle time.Duration // an upload without a new part for so long is dropped
	next time.Time     // no upload's time ends before this
	over []*uploading  // uploads whose drop is to be proposed
}

// uploading is the state of an upload since the last part. Each part creates a new value.
type uploading struct {
	fsm.Upload
	seen   time.Time // when this leader saw the part, or began to lead
	ending bool      // the drop is being proposed
}

func newUploads(m *fsm.Machine, now time.Time, idle time.Duration) uploads {
	u := uploads{by: map[raftcmd.ID]*uploading{}, idle: idle}
	for _, x := range m.Uploads() {
		u.change(x, now)
	}
	return u
}

// change follows the state machine.
func (u *uploads) change(x fsm.Upload, now time.Time) {
	if x.Ended {
		delete(u.by, x.ID)
		return
	}
	if len(u.by) == 0 || now.Add(u.idle).Before(u.next) {
		u.next = now.Add(u.idle)
	}
	u.by[x.ID] = &uploading{Upload: x, seen: now}
}

// tick adds timed-out uploads to the next proposal.
func (u *uploads) tick(now time.Time) {
	if len(u.by) == 0 || u.next.After(now) {
		return
	}
	u.next = now.Add(u.idle)
	for _, x := range u.by {
		end := x.seen.Add(u.idle)
		switch {
		case x.ending:
		case end.After(now):
			u.next = earlier(u.next, end)
		default:
			x.ending = true
			u.over = append(u.over, x)
		}
	}
}

// take returns the drops of the next batch. A part that arrives after the time has ended, and before the drop, saves
// the upload.
func (u *uploads) take(limit int) (drops []*uploading, commands []raftcmd.Command) {
	n := min(len(u.over), limit)
	for _, x := range u.over[:n] {
		if u.by[x.ID] == x {
			drops = append(drops, x)
			commands = append(commands, raftcmd.DropUpload{ID: x.ID, Index: x.Index})
		}
	}
	u.over = rest(u.over, n)
	return drops, commands
}

// failed puts back drops that were not committed, or whose outcome is unknown.
func (u *uploads) failed(drops []*uploading) { u.over = append(u.over, drops...) }
