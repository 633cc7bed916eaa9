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
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// kinds lists the pluggable state machines that run beside the call queue. Register new ones here
// (docs/extending.md).
var kinds = []fsm.Kind{job.Kind, stats.Kind, data.Kind, worker.Kind}

// ErrNotYet means that a proposal was not submitted because a member runs a release that does not know its
// kind.
var ErrNotYet = errors.New(
	"not handed over: a member of the cluster runs a release that does not know this command yet")

// kindVersions returns the newest command version that this release can read for each kind.
func kindVersions() map[string]uint8 {
	versions := make(map[string]uint8, len(kinds))
	for _, k := range kinds {
		versions[k.Name] = k.Version
	}
	return versions
}

// KindVersion returns the newest command version of a kind that every member can read. For a member that is
// down, its last report counts. It returns 0 if some member does not know the kind; such commands fail with
// ErrNotYet.
func (n *Node) KindVersion(name string) uint8 {
	if all := n.peers.kinds.Load(); all != nil {
		return (*all)[name]
	}
	return 0
}

// checkKindsSupported returns ErrNotYet if a command belongs to a kind that some member does not know.
func (n *Node) checkKindsSupported(commands []raftcmd.Command) error {
	for _, c := range commands {
		to, ok := c.(raftcmd.KindCommand)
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

// commonKinds returns the kinds present in both a and b, each with the lower version.
func commonKinds(a, b map[string]uint8) map[string]uint8 {
	both := maps.Clone(a)
	for name, version := range both {
		both[name] = min(version, b[name])
		if both[name] == 0 {
			delete(both, name)
		}
	}
	return both
}
