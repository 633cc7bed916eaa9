package raftnode

import (
	"errors"
	"fmt"
	"maps"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/schedule"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stats"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// kinds lists the pluggable state machines that run beside the call queue. Register new ones here
// (docs/development/extending.md).
var kinds = []fsm.Kind{job.Kind, stats.Kind, data.Kind, worker.Kind, stream.Kind, schedule.Kind}

// ErrKindUnsupported means that a proposal was not submitted to Raft because a cluster member runs a release
// that does not know the kind (pluggable state machine) of one of its commands.
var ErrKindUnsupported = errors.New(
	"not submitted: a cluster member runs an older release that does not support this command")

// kindVersions returns the newest command version that this release can read for each kind.
func kindVersions() map[string]uint8 {
	versions := make(map[string]uint8, len(kinds))
	for _, k := range kinds {
		versions[k.Name] = k.Version
	}
	return versions
}

// KindVersion returns the newest command version of the named kind that every member can read. A member that
// is down counts with the version that it last reported, if any. If some member does not know the kind,
// KindVersion returns 0, and proposing a command of that kind fails with ErrKindUnsupported.
func (n *Node) KindVersion(name string) uint8 {
	if versions := n.peerCoordinator.commonKindVersions.Load(); versions != nil {
		return (*versions)[name]
	}
	return 0
}

// checkKindsSupported returns ErrKindUnsupported if a command belongs to a kind that some member does not
// know.
func (n *Node) checkKindsSupported(commands []raftcmd.Command) error {
	for _, c := range commands {
		kindCommand, ok := c.(raftcmd.KindCommand)
		if !ok {
			continue
		}
		for _, k := range kinds {
			if k.Number == kindCommand.Kind && n.KindVersion(k.Name) == 0 {
				return fmt.Errorf("command of kind %q: %w", k.Name, ErrKindUnsupported)
			}
		}
	}
	return nil
}

// commonKinds returns the kinds present in both a and b, each with the lower version.
func commonKinds(a, b map[string]uint8) map[string]uint8 {
	common := maps.Clone(a)
	for name, version := range common {
		common[name] = min(version, b[name])
		if common[name] == 0 {
			delete(common, name)
		}
	}
	return common
}
