package statestore

import (
	"bytes"
	"errors"
	"fmt"
	"runtime/debug"

	"go.etcd.io/bbolt"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/storage/boltfile"
)

// maxReportedPayloads limits PayloadError.Keys.
const maxReportedPayloads = 10_000

// errOutdatedTx means that bbolt has fallen back to the older of its two meta pages while the file was open.
var errOutdatedTx = fmt.Errorf("the latest transaction of %s is missing: %w", stateFile, ErrDamaged)

// PayloadError means that payloads do not match their checksums. Unlike other damage, this can be repaired, because
// no other part of the state depends on a payload. It wraps ErrDamaged.
type PayloadError struct {
	Keys [][]byte // never empty
}

func (e *PayloadError) Error() string {
	if len(e.Keys) > 1 {
		return fmt.Sprintf("%d payloads fail their checksums: %v", len(e.Keys), ErrDamaged)
	}
	return fmt.Sprintf("payload %x fails its checksum: %v", e.Keys[0], ErrDamaged)
}

func (e *PayloadError) Unwrap() error { return ErrDamaged }

// checksumError returns the error for a stored value whose checksum does not match.
func checksumError(bucket fsm.Bucket, key, stored []byte) error {
	if bucket != fsm.BucketPayload || len(key) < seqKeySize || len(stored) < checksumSize {
		return fmt.Errorf("key %x of bucket %d in %s fails its checksum: %w", key, bucket, stateFile, ErrDamaged)
	}
	if _, err := verifyChecksum(lostChecksumID, key, stored); err == nil {
		return ErrLost
	}
	return &PayloadError{Keys: [][]byte{bytes.Clone(key)}}
}

// wrapStructureError adds ErrDamaged to an error from package boltfile, unless the file merely could not be opened.
func wrapStructureError(err error) error {
	if errors.Is(err, boltfile.ErrStructure) {
		return fmt.Errorf("%w: %w", err, ErrDamaged)
	}
	return err
}

// Verify checks the file's structure and item counts, and every record and payload that it contains or references.
// The error wraps ErrDamaged, and is a *PayloadError if only payloads are damaged. A lost payload is no error.
func (s *Store) Verify() error {
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	return s.db.View(s.verifyTx)
}

func (s *Store) verifyTx(tx *bbolt.Tx) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // an unreadable sector faults
	defer recoverBoltPanic(&err)
	if err := boltfile.CheckTx(tx); err != nil {
		return wrapStructureError(err)
	}
	if err := checkBuckets(tx); err != nil {
		return err
	}
	if err := forEachRecord(tx, func(fsm.Op) error { return nil }); err != nil {
		return err
	}
	return s.verifyPayloads(tx)
}

// checkBuckets finds the damage that reads would overlook, because it makes a bucket or a key seem absent.
func checkBuckets(tx *bbolt.Tx) (err error) {
	defer recoverBoltPanic(&err)
	if first, _ := tx.Cursor().First(); first == nil {
		return nil // a new file
	}
	version, err := getMeta(tx, keyVersion)
	if err != nil {
		return err
	}
	required := [][]byte{bucketMeta}
	if version >= fileVersionBase {
		required = baseBuckets()
	}
	for _, name := range required {
		if tx.Bucket(name) == nil {
			return fmt.Errorf("bucket %q is missing: %w", name, ErrDamaged)
		}
	}
	err = tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
		id, _ := checksumIDOf(name)
		switch {
		case b == nil:
			return fmt.Errorf("%q is not a bucket: %w", name, ErrDamaged)
		case bytes.Equal(name, bucketMeta):
			id = metaChecksumID
		case int(id) < fsm.NumBuckets, id == payloadLayout.blocksChecksumID, id == callLayout.blocksChecksumID:
			return nil // verified as records or payloads
		}
		return b.ForEach(func(key, stored []byte) error {
			_, err := verifyChecksum(id, key, stored)
			return err
		})
	})
	if err != nil {
		return err
	}
	return checkTotals(tx)
}

func (s *Store) verifyPayloads(tx *bbolt.Tx) error {
	var damaged [][]byte
	collect := func(err error) error {
		if damage, ok := errors.AsType[*PayloadError](err); ok {
			if len(damaged) < maxReportedPayloads {
				damaged = append(damaged, damage.Keys...)
			}
			return nil
		}
		// If a log entry has just been compacted, its payloads were verified as they were copied.
		if errors.Is(err, ErrLost) || errors.Is(err, ErrCompacted) {
			return nil
		}
		return err
	}
	err := payloadLayout.forEachStored(tx, func(key, stored []byte) error {
		_, err := verifyChecksum(fsm.BucketPayload, key, stored)
		return collect(err)
	})
	if err != nil {
		return err
	}
	err = tx.Bucket(bucketReferences).ForEach(func(key, stored []byte) error {
		list, err := parseReferenceList(key, stored)
		for i := 0; err == nil && i < list.len(); i++ {
			r := list.at(i)
			err = collect(s.readFromLog(r, make([]byte, r.length)))
		}
		return err
	})
	if err == nil && len(damaged) > 0 {
		return &PayloadError{Keys: damaged}
	}
	return err
}
