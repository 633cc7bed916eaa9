package raftnode

import (
	"errors"
	"fmt"
	"maps"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stats"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// kinds are the durable kinds of this program beside calls. A new one is a line here (docs/extending.md).
var kinds = []fsm.Kind{job.Kind, stats.Kind, data.Kind, worker.Kind}

// ErrNotYet says that nothing was handed over, because a member of the cluster runs a program that does not know this kind of command.
var ErrNotYet = errors.New("not handed over: a member of the cluster runs a release that does not know this command yet")

// kindVersions says which kinds this program reads, and up to which version of their commands.
func kindVersions() map[string]uint8 {
	versions := make(map[string]uint8, len(kinds))
	for _, k := range kinds {
		versions[k.Name] = k.Version
	}
	return versions
}

// KindVersion is the newest version of a kind's commands that every member reads, as far as this node knows: what a member that is down
// read when it was last heard. 0: a member does not know the kind, and commands to it are refused with ErrNotYet.
func (n *Node) KindVersion(name string) uint8 {
	if all := n.peers.kinds.Load(); all != nil {
		return (*all)[name]
	}
	return 0
}

// understood says whether every member can read the commands.
func (n *Node) understood(commands []raftcmd.Command) error {
	for _, c := range commands {
		to, ok := c.(raftcmd.ToKind)
		if !ok {
			continue
		}
		for _, k := range kinds {
			if k.Number == to.Kind && n.KindVersion(k.Name) == 0 {
				return fmt.Errorf("command of kind %q: %w", k.Name, ErrNotYet)
			}
		}
	}
	return nil
}

// common kinds of two nodes, each with the older version.
func common(a, b map[string]uint8) map[string]uint8 {
	both := maps.Clone(a)
	for name, version := range both {
		both[name] = min(version, b[name])
		if both[name] == 0 {
			delete(both, name)
		}
	}
	return both
}
