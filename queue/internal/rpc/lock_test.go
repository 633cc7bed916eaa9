package rpc

import (
	"context"
	"errors"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// laggingNode is a node whose state lacks some committed commands until a read barrier.
type laggingNode struct {
	Node
	machine   *fsm.Machine
	unapplied []raftcmd.Command
	err       error
}

func (n *laggingNode) View(read func(*fsm.Machine)) { read(n.machine) }

func (n *laggingNode) ReadBarrier(context.Context) error {
	n.machine.Apply(10, raftcmd.Batch{Commands: n.unapplied})
	return n.err
}

func TestHeldLockIsRefusedWithoutLogEntry(t *testing.T) {
	t.Parallel()
	const holder, other, ended = 1, 2, 99
	release := []raftcmd.Command{raftcmd.ReleaseLock{Lock: "held", Session: holder}}
	for what, x := range map[string]struct {
		lock               string
		session            uint64
		unapplied, earlier []raftcmd.Command
		err                error
		proposed           bool
	}{
		"another holds it":      {lock: "held", session: other},
		"the node is deposed":   {lock: "held", session: other, err: ErrNotLeader},
		"it is free":            {lock: "free", session: other, proposed: true},
		"its holder asks":       {lock: "held", session: holder, proposed: true},
		"the session has ended": {lock: "held", session: ended, proposed: true},
		"it was just freed":     {lock: "held", session: other, unapplied: release, proposed: true},
		"the batch frees it":    {lock: "held", session: other, earlier: release, proposed: true},
	} {
		m := fsm.New()
		m.Apply(holder, raftcmd.Batch{Commands: []raftcmd.Command{raftcmd.OpenSession{Name: "scaler-0"}}})
		m.Apply(other, raftcmd.Batch{Commands: []raftcmd.Command{raftcmd.OpenSession{Name: "scaler-1"}}})
		m.Apply(3, raftcmd.Batch{Commands: []raftcmd.Command{raftcmd.AcquireLock{Lock: "held", Session: holder}}})
		server := New(Config{Node: &laggingNode{machine: m, unapplied: x.unapplied, err: x.err}})
		b := submission{server: server, results: make([]*wire.OpResult, 1), commands: x.earlier}
		err := b.acquireLock(t.Context(), &wire.AcquireLock{Lock: x.lock, Session: x.session}, 0)
		if proposed := len(b.commands) > len(x.earlier); !errors.Is(err, x.err) || proposed != x.proposed {
			t.Errorf("%s: proposed %v, error %v", what, proposed, err)
		}
		r := b.results[0]
		refused := r.GetCode() == wire.Code_CODE_CONFLICT && r.GetDetail() == "held by scaler-0"
		if want := !x.proposed && x.err == nil; refused != want || !want && r != nil {
			t.Errorf("%s: result is %v", what, r)
		}
	}
}
