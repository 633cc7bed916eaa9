package raftnode

import (
	"errors"
	"strings"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
)

// onlyCopyAdvice returns the instructions for a node that cannot copy its data from another.
func onlyCopyAdvice(dir string) string {
	return "This node is the only member, so do not delete its data directory. Save what is intact with " +
		"`queue backup --salvage " + dir + " salvaged.backup`, then run `queue restore --move-aside salvaged.backup` " +
		"(docs/operations/queue.md)"
}

// advisedError is an error whose message ends with what the operator should do.
type advisedError struct {
	cause   error
	message string
}

func (e advisedError) Error() string { return e.message }
func (e advisedError) Unwrap() error { return e.cause }

// withAdvice ends an error about a damaged or rejected data directory with the advice that suits this node. The
// lower layers always advise a rejoin, which a node without peers must not follow. Other errors are unchanged.
func (n *Node) withAdvice(err error) error {
	if _, isPayload := errors.AsType[*statestore.PayloadError](err); isPayload {
		return err // the directory is still usable
	}
	identity, _, _ := disk.ReadIdentity(n.config.Dir) // if it is unreadable, the advice says where to find the ID
	advice := admission.RejoinAdvice(identity.ClusterID)
	message := strings.NewReplacer(". "+advice, "", ". "+admission.RejoinAdvice(""), "").Replace(err.Error())
	if message == err.Error() && !errors.Is(err, statestore.ErrDamaged) && !errors.Is(err, ErrDamaged) {
		return err
	}
	hasPeers := len(n.config.Members) > 1 || (n.addresses != nil && len(n.addresses.currentMembers()) > 1)
	if !hasPeers {
		advice = onlyCopyAdvice(n.config.Dir)
	}
	return advisedError{cause: err, message: message + ". " + advice}
}
