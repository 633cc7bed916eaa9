package raftnode

import (
	"maps"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/schedule"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stats"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
)

// kinds lists the pluggable state machines that run beside the call queue. Register new ones here
// (docs/development/extending.md).
var kinds = []fsm.Kind{job.Kind, stats.Kind, data.Kind, worker.Kind, stream.Kind, schedule.Kind}

// oldestKindVersions are the versions by which oldestRelease differs from the releases before it. Every member can
// therefore read all commands that oldestRelease has, and only later ones need a check with Node.KindVersion.
var oldestKindVersions = map[string]uint8{job.Kind.Name: job.VersionKeepFinished, stream.Kind.Name: stream.Version5}

// oldestRelease is the oldest release whose nodes can be members beside this one.
const oldestRelease = "b51776335"

// kindVersions returns the newest command version that this release can read for each kind.
func kindVersions() map[string]uint8 {
	versions := make(map[string]uint8, len(kinds))
	for _, k := range kinds {
		versions[k.Name] = k.Version
	}
	return versions
}

// checkRelease returns admission.ErrTooOld if a status that has just arrived comes from a node before oldestRelease.
// No Raft messages are exchanged with such a member, so neither node changes the other's log.
//
// A saved report does not count, because its node may have been upgraded while all were stopped.
func (p *peerCoordinator) checkRelease(name string, peerStatus admission.Status) error {
	isTooOld, wasTooOld := false, false
	for kind, oldest := range oldestKindVersions {
		isTooOld = isTooOld || peerStatus.KindVersions[kind] < oldest
	}
	p.withAdmission(func(adm *admission.Node) {
		if peer := adm.Peers[name]; peer != nil {
			wasTooOld, peer.IsTooOld = peer.IsTooOld, isTooOld
		}
	})
	if !isTooOld {
		return nil
	}
	if !wasTooOld {
		p.node.log.Error("a member runs a release that is too old, and is ignored: upgrade all queue nodes to "+
			oldestRelease+" first, or stop them all and start them with this release (CHANGELOG.md)", "peer", name)
	}
	p.pollFilter.requireNextPoll(name)
	return admission.ErrTooOld
}

// KindVersion returns the newest command version of the named kind that every member can read. A member that is down
// counts with the version that it last reported, if any. It returns 0 if a member lacks the kind, or while the
// membership is not known.
func (n *Node) KindVersion(name string) uint8 {
	if versions := n.peerCoordinator.commonKindVersions.Load(); versions != nil {
		return (*versions)[name]
	}
	return 0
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
