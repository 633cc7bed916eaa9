package statestore

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
)

// lostChecksumID replaces the bucket number in the checksum of a lost payload. The payload keeps its damaged bytes,
// and thereby its size. Older releases see it as damaged, so the file's version need not change.
const lostChecksumID fsm.Bucket = 249

// ExportPayload returns an intact payload followed by its checksum, for another node's RepairPayload.
func (s *Store) ExportPayload(key []byte) ([]byte, error) {
	payload, err := s.lookupPayload(key)
	if err != nil {
		return nil, err
	}
	return binary.BigEndian.AppendUint32(payload, valueChecksum(fsm.BucketPayload, key, payload)), nil
}

// RepairPayload verifies the result of another node's ExportPayload, and replaces a damaged payload with it.
func (s *Store) RepairPayload(key, exported []byte) error {
	if _, err := verifyChecksum(fsm.BucketPayload, key, exported); err != nil {
		return err
	}
	return s.rewriteIfDamaged(key, func([]byte) []byte { return exported })
}

// DetachFromLog copies a damaged payload into the file as it is, so that the log can be compacted before its repair.
func (s *Store) DetachFromLog(key []byte) error {
	return s.rewriteIfDamaged(key, bytes.Clone)
}

// MarkLost makes reads of a damaged payload fail with ErrLost. It never changes an intact payload.
func (s *Store) MarkLost(key []byte) error {
	return s.rewriteIfDamaged(key, func(stored []byte) []byte {
		return withChecksum(lostChecksumID, key, stored[:max(0, len(stored)-checksumSize)])
	})
}

// AddLost stores an empty lost payload in place of one that is missing.
func (s *Store) AddLost(key []byte) error {
	return s.update(&arena{}, func(w *writeTx) error {
		return w.replacePayload(key, withChecksum(lostChecksumID, key, nil))
	})
}

// applyLostMarks executes the operations that have MarksLost set. They bypass the layers, because only a flushed
// payload can be damaged. On a full disk the payload stays damaged, and is marked again when it is next read.
func (s *Store) applyLostMarks(ops []fsm.Op) error {
	for i := range ops {
		if !ops[i].MarksLost {
			continue
		}
		if err := s.MarkLost(ops[i].Key); err != nil && !disk.IsFull(err) {
			return err
		}
	}
	return nil
}

// rewriteIfDamaged replaces a payload and its checksum with the result of rewrite, unless the payload is intact or
// has been deleted.
func (s *Store) rewriteIfDamaged(key []byte, rewrite func(stored []byte) []byte) error {
	return s.update(&arena{}, func(w *writeTx) error {
		stored, err := payloadLayout.getStored(w.tx, key)
		if errors.Is(err, ErrNotFound) {
			r, isReference, err := findReference(w.tx, key)
			if !isReference {
				return err
			}
			stored = make([]byte, r.length)
			if err := s.readFromLog(r, stored); !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrCompacted) {
				return err
			}
			return w.replacePayload(key, rewrite(binary.BigEndian.AppendUint32(stored, r.checksum)))
		}
		if err != nil {
			return err
		}
		if _, err := verifyChecksum(fsm.BucketPayload, key, stored); err == nil {
			return nil
		}
		return w.replacePayload(key, rewrite(stored))
	})
}

// replacePayload removes a payload from its block or reference list, and stores it standalone.
func (w *writeTx) replacePayload(key, stored []byte) error {
	if len(key) == seqKeySize {
		if err := w.writeBlockBucket(payloadLayout, []seqValue{{seq: binary.BigEndian.Uint64(key)}}); err != nil {
			return err
		}
	}
	return w.setItem(payloadLayout.standaloneBucket(w.tx), fsm.BucketPayload, key, stored)
}
