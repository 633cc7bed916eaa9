package raftnode

import (
	"errors"

	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
)

const (
	// defaultPayloadLogBytes is the default, on a large disk, of Config.MaxPayloadLogBytes: the most Raft log
	// that is kept because it holds the only copy of call payloads.
	defaultPayloadLogBytes = 2 << 30
	// On a small disk, the default is the disk's size divided by payloadLogDiskDivisor.
	payloadLogDiskDivisor = 4
	// maxLogToPayloadRatio limits the log kept for payloads to this multiple of their size. If most of the
	// log belongs to finished calls, the remaining payloads are copied into the state store instead.
	maxLogToPayloadRatio = 4
)

// prepareCompaction returns the index up to which the log may be compacted, which is at most the index that
// Raft asks for. The state store does not copy the payloads of unfinished calls, but references them in the
// log. prepareCompaction keeps as much log for these payloads as the limits allow, and has the store copy the
// older ones before it returns.
func (n *Node) prepareCompaction(compactUpTo uint64) (uint64, error) {
	firstReferencedIndex, referencedBytes, err := n.store.FirstReferenceAndTotalBytes()
	if err != nil {
		n.stopIfDamaged(err)
		return 0, err
	}
	if firstReferencedIndex != 0 && firstReferencedIndex <= compactUpTo {
		// TrailingBytes is the amount of log that is kept anyway, for followers to catch up from.
		// TailStartIndex returns the first index in the last keepBytes of the log.
		keepBytes := min(max(n.config.TrailingBytes, maxLogToPayloadRatio*referencedBytes), n.config.MaxPayloadLogBytes)
		compactUpTo = min(compactUpTo, max(firstReferencedIndex, n.diskLog.TailStartIndex(keepBytes))-1)
	}
	err = n.copyPayloadsFromLog(compactUpTo)
	n.stopIfDamaged(err)
	return compactUpTo, err
}

// copyPayloadsFromLog copies payloads into the state, and repairs them if necessary. One that cannot be repaired now
// is copied with its damage, because the log would otherwise grow without bounds.
func (n *Node) copyPayloadsFromLog(upTo uint64) error {
	for round := 0; ; round++ {
		err := n.store.CopyPayloadsFromLog(upTo)
		damage, ok := errors.AsType[*statestore.PayloadError](err)
		if !ok || round == maxRepairRounds {
			return err
		}
		if err := n.store.DetachFromLog(damage.Keys[0]); err != nil {
			return err
		}
		if n.addresses.raftInstance.Load() != nil { // nil while the node starts
			_, _ = n.repair(damage) // repair logs its errors
		}
	}
}
