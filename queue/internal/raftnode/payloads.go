package raftnode

import (
	"errors"

	statestore "github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
	wal "github.com/slimfaas/slimfaas/queue/internal/storage/wal"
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

// payloadLog lets the store read payloads from the log (ADR 32).
type payloadLog struct{ segments *wal.Log }

// payloadReader returns the state store's view of the log. It returns nil with LogBolt, so that the store
// copies payloads.
func (d *diskLog) payloadReader() statestore.Log {
	if d.segments == nil {
		return nil
	}
	return payloadLog{d.segments}
}

// Bounds implements statestore.Log.
func (p payloadLog) Bounds() (first, last uint64) { return p.segments.Bounds() }

// ReadData implements statestore.Log. An entry's data follows its header and checksum.
func (p payloadLog) ReadData(index uint64, offset uint32, part []byte) error {
	err := p.segments.ReadPart(index, entryHeaderSize+checksumSize+int64(offset), part)
	switch {
	case errors.Is(err, wal.ErrNotFound):
		return statestore.ErrCompacted
	case errors.Is(err, wal.ErrDamaged):
		return errors.Join(statestore.ErrDamaged, err)
	}
	return err
}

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
		last = min(last, max(first, n.logStore.segments.Tail(keep))-1)
	}
	err = n.store.ReleaseLog(last)
	if errors.Is(err, statestore.ErrDamaged) {
		n.fail(err) // stop now, even if the payload is never read
	}
	return last, err
}
