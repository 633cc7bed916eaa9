package raftnode

import (
	"errors"

	statestore "github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
	wal "github.com/slimfaas/slimfaas/queue/internal/storage/wal"
)

const (
	// payloadLogBytes is PayloadLogBytes if the disk is large enough for it.
	payloadLogBytes = 2 << 30
	// payloadLogShare limits it to a part of the disk: one byte in so many.
	payloadLogShare = 4
	// payloadLogFactor limits the log that is kept for payloads to so many times their size. If most of the log belongs
	// to finished calls, the payloads are copied instead.
	payloadLogFactor = 4
)

// payloadLog lets the store read payloads from the log (ADR 32).
type payloadLog struct{ segments *wal.Log }

// payloads returns the log for the store. It is nil with LogBolt, and payloads are then copied.
func (d *diskLog) payloads() statestore.Log {
	if d.segments == nil {
		return nil
	}
	return payloadLog{d.segments}
}

// Bounds implements store.Log.
func (p payloadLog) Bounds() (first, last uint64) { return p.segments.Bounds() }

// ReadData implements store.Log. An entry's data follows the header and the checksum that checksummedLog adds.
func (p payloadLog) ReadData(index uint64, offset uint32, part []byte) error {
	err := p.segments.ReadPart(index, entryHeader+sumSize+int64(offset), part)
	switch {
	case errors.Is(err, wal.ErrNotFound):
		return statestore.ErrCut
	case errors.Is(err, wal.ErrDamaged):
		return errors.Join(statestore.ErrDamaged, err)
	}
	return err
}

// cutting says up to which entry the log may be cut if raft wants to cut it up to last. The payloads that are worth it
// stay in the log. The others are in the state when cutting returns.
func (n *Node) cutting(last uint64) (uint64, error) {
	first, size, err := n.store.Referenced()
	if err != nil {
		return 0, err
	}
	if first != 0 && first <= last {
		keep := min(max(n.config.TrailingBytes, payloadLogFactor*size), n.config.PayloadLogBytes)
		last = min(last, max(first, n.logStore.segments.Tail(keep))-1)
	}
	err = n.store.Forget(last)
	if errors.Is(err, statestore.ErrDamaged) {
		n.fail(err) // the node must stop, whether or not somebody asks for the payload
	}
	return last, err
}
