package rpc

import (
	"context"
	"errors"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// laggingNode is a Raft node that has committed the commands in unapplied, but applies them only in
// ReadBarrier, the method that waits until the local state is up to date.
type laggingNode struct {
	Node
	machine    *fsm.Machine
	unapplied  []raftcmd.Command
	barrierErr error
}

func (n *laggingNode) View(read func(*fsm.Machine)) { read(n.machine) }

func (n *laggingNode) ReadBarrier(context.Context) error {
	// 10 is a log index after those that the test uses.
	n.machine.Apply(10, raftcmd.Batch{Commands: n.unapplied})
	return n.barrierErr
}

func TestHeldLockIsRefusedWithoutLogEntry(t *testing.T) {
	t.Parallel()
	const holderSession, otherSession, endedSession = 1, 2, 99
	release := []raftcmd.Command{raftcmd.ReleaseLock{Lock: "held", Session: holderSession}}
	for name, tc := range map[string]struct {
		lock                      string
		session                   uint64
		unapplied, earlierInBatch []raftcmd.Command
		barrierErr                error
		wantProposed              bool
	}{
		"held by another session":    {lock: "held", session: otherSession},
		"node lost the leadership":   {lock: "held", session: otherSession, barrierErr: ErrNotLeader},
		"lock is free":               {lock: "free", session: otherSession, wantProposed: true},
		"requested by its holder":    {lock: "held", session: holderSession, wantProposed: true},
		"requester's session ended":  {lock: "held", session: endedSession, wantProposed: true},
		"release not yet applied":    {lock: "held", session: otherSession, unapplied: release, wantProposed: true},
		"released in the same batch": {lock: "held", session: otherSession, earlierInBatch: release, wantProposed: true},
	} {
		// The first argument of Apply is the log index, which becomes the ID of the session that the entry
		// opens.
		m := fsm.New()
		m.Apply(holderSession, raftcmd.Batch{Commands: []raftcmd.Command{raftcmd.OpenSession{Name: "scaler-0"}}})
		m.Apply(otherSession, raftcmd.Batch{Commands: []raftcmd.Command{raftcmd.OpenSession{Name: "scaler-1"}}})
		m.Apply(3, raftcmd.Batch{Commands: []raftcmd.Command{raftcmd.AcquireLock{Lock: "held", Session: holderSession}}})
		server := New(Config{Node: &laggingNode{machine: m, unapplied: tc.unapplied, barrierErr: tc.barrierErr}})
		batch := submission{server: server, results: make([]*wire.OpResult, 1), commands: tc.earlierInBatch}
		// The request is operation 0 of the batch, so a refusal goes to results[0].
		err := batch.addAcquireLock(t.Context(), &wire.AcquireLock{Lock: tc.lock, Session: tc.session}, 0)
		if proposed := len(batch.commands) > len(tc.earlierInBatch); !errors.Is(err, tc.barrierErr) ||
			proposed != tc.wantProposed {
			t.Errorf("%s: proposed %v, error %v", name, proposed, err)
		}
		r := batch.results[0]
		refused := r.GetCode() == wire.Code_CODE_CONFLICT && r.GetDetail() == "held by scaler-0"
		if wantRefused := !tc.wantProposed && tc.barrierErr == nil; refused != wantRefused || !wantRefused && r != nil {
			t.Errorf("%s: result is %v", name, r)
		}
	}
}
