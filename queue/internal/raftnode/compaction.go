package raftnode

import (
	"errors"

	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
)

const (
	// defaultPayloadLogBytes is the default of Config.PayloadLogBytes on a large disk.
	defaultPayloadLogBytes = 2 << 30
	// On a small disk, the default is the disk's size divided by payloadLogDiskDivisor.
	payloadLogDiskDivisor = 4
	// payloadLogFactor limits the log kept for payloads to this multiple of their size. If most of the log
	// belongs to finished calls, the remaining payloads are copied into the state instead.
	payloadLogFactor = 4
)

// prepareCompaction returns the index up to which the log may be compacted when Raft asks for last. It keeps
// as much log for payloads as the limits allow, and copies the older payloads into the state before it
// returns.
func (n *Node) prepareCompaction(last uint64) (uint64, error) {
	first, size, err := n.store.Referenced()
	if err != nil {
		return 0, err
	}
	if first != 0 && first <= last {
		keep := min(max(n.config.TrailingBytes, payloadLogFactor*size), n.config.PayloadLogBytes)
		last = min(last, max(first, n.logStore.Tail(keep))-1)
	}
	err = n.store.ReleaseLog(last)
	if errors.Is(err, statestore.ErrDamaged) {
		n.fail(err) // stop now, even if the payload is never read
	}
	return last, err
}
