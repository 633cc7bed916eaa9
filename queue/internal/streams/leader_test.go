package streams

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/queue/internal/naming"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/functiontable"
)

// fullDiskNode is a leader whose log accepts no entries.
type fullDiskNode struct {
	Node
	machine   *fsm.Machine
	proposals int
}

func (n *fullDiskNode) View(read func(*fsm.Machine)) { read(n.machine) }

func (*fullDiskNode) KindVersion(string) uint8 { return stream.Kind.Version }

func (n *fullDiskNode) Propose(context.Context, []raftcmd.Command) ([]fsm.Result, uint64, error) {
	n.proposals++
	return nil, 0, errors.New("the disk is full")
}

func TestLeaderWaitsAfterFailingToEndSubscription(t *testing.T) {
	node, functions := &fullDiskNode{machine: fsm.New(stream.Kind)}, functiontable.New()
	converge(t, node.machine, parseTable("a:public", 1), stream.Kind.Version)
	functions.MarkSynced()
	start := time.Now()
	loop := leaderLoop{
		Service: New(Config{
			Node:           node,
			Table:          functions,
			Names:          naming.NewResolver(functions, nil),
			AbsenceTimeout: time.Hour,
			Log:            slog.New(slog.DiscardHandler),
		}),
		missingSince: map[string]time.Time{"a": start.Add(-2 * time.Hour)},
	}
	loop.runPass(t.Context())
	if delay := loop.nextPassAt.Sub(start); node.proposals != 1 || delay < retryInterval {
		t.Errorf("after %d failed proposals, the next pass is due in %v", node.proposals, delay)
	}
}
