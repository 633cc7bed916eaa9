package statestore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/storage/boltfile"
)

var (
	// bucketNames holds the bbolt name of each fsm.Bucket.
	bucketNames = func() (names [fsm.NumBuckets][]byte) {
		for i := range names {
			names[i] = []byte{byte(i)}
		}
		return names
	}()
	// bucketMeta holds the applied log index under keyApplied, and the file's format version under
	// keyVersion.
	bucketMeta = []byte("applied")
	keyApplied = []byte("index")
	keyVersion = []byte("version")
)

// fileVersionBase is the format version of a new file. Version 1 has no blocks and does not record its
// version, 2 has no blocks of call records, and 3 has no references to the log.
const fileVersionBase = 4

// fileVersionWithKinds is the version of a file that contains records of kinds. The version is only raised with the
// first such record, so that a release without kinds can open the file until then, and rejects it afterwards.
const fileVersionWithKinds = 5

// fileVersionWithOrigins is the version of a file that has contained a call with an fsm.Origin. It too is raised
// only with the first such record.
const fileVersionWithOrigins = 6

// fileVersionWithOrdering is the version of a file that has contained an ordering key.
const fileVersionWithOrdering = 7

// fileVersionWithExtraAttempts is the version of a file that has contained a call with an extra attempt.
const fileVersionWithExtraAttempts = 8

const newestFileVersion = fileVersionWithExtraAttempts

// metaChecksumID stands in for the bucket number, which every checksum covers, for values in bucketMeta.
const metaChecksumID fsm.Bucket = 255

// openState opens a state file, creates any missing buckets, and returns the file's applied index.
func openState(path string) (_ *bbolt.DB, index uint64, err error) {
	defer recoverBoltPanic(&err)
	if err := boltfile.Check(path, nil); err != nil {
		return nil, 0, wrapStructureError(err)
	}
	db, err := openMapped(path)
	if err != nil {
		return nil, 0, fmt.Errorf("opening %s: %w", filepath.Base(path), boltfile.ExplainOpenError(err))
	}
	outdated := false
	err = db.View(func(tx *bbolt.Tx) error {
		version, err := getMeta(tx, keyVersion)
		if err != nil {
			return err
		}
		if version > newestFileVersion {
			return fmt.Errorf("version %d, but this program supports %d: %w", version, newestFileVersion, ErrNewerVersion)
		}
		if err := checkBuckets(tx); err != nil {
			return err
		}
		outdated = version < fileVersionBase
		index, err = getMeta(tx, keyApplied)
		return err
	})
	if err == nil && outdated {
		err = db.Update(initSchema)
	}
	if err != nil {
		return nil, 0, errors.Join(fmt.Errorf("preparing %s: %w", filepath.Base(path), err), db.Close())
	}
	return db, index, nil
}

// Format returns the version of the file, and the numbers of the kinds that have records in it. Like ForEachRecord, it
// ignores unflushed layers.
func (s *Store) Format() (version uint64, kinds []uint8, err error) {
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	defer recoverBoltPanic(&err)
	err = s.db.View(func(tx *bbolt.Tx) (err error) {
		version, err = getMeta(tx, keyVersion)
		records := tx.Bucket(bucketNames[fsm.BucketKindRecords])
		for kind := uint8(1); records != nil && kind <= fsm.MaxKind; kind++ {
			if key, _ := records.Cursor().Seek([]byte{kind}); len(key) > 0 && key[0] == kind {
				kinds = append(kinds, kind)
			}
		}
		return err
	})
	if err != nil {
		return 0, nil, fmt.Errorf("reading the format of the state: %w", err)
	}
	return version, kinds, nil
}

// baseBuckets returns the buckets that every file has. BucketKindRecords and later ones are created on first use.
func baseBuckets() [][]byte {
	return append(slices.Clone(bucketNames[:fsm.BucketKindRecords]), bucketMeta, bucketReferences,
		payloadLayout.blocksBucketName, payloadLayout.liveBitsBucketName, callLayout.blocksBucketName,
		callLayout.liveBitsBucketName)
}

// initSchema creates the buckets of a new file, or upgrades a file of an older version.
func initSchema(tx *bbolt.Tx) error {
	for _, name := range baseBuckets() {
		if _, err := tx.CreateBucketIfNotExists(name); err != nil {
			return fmt.Errorf("making its buckets: %w", err)
		}
	}
	return putMeta(tx, keyVersion, fileVersionBase)
}

// getMeta reads a number from bucketMeta. It returns 0 if the key is missing.
func getMeta(tx *bbolt.Tx, key []byte) (uint64, error) {
	b := tx.Bucket(bucketMeta)
	if b == nil {
		return 0, nil
	}
	value := b.Get(key)
	if value == nil {
		return 0, nil
	}
	value, err := verifyChecksum(metaChecksumID, key, value)
	if err != nil || len(value) != 8 {
		return 0, errors.Join(ErrDamaged, err)
	}
	return binary.BigEndian.Uint64(value), nil
}

func putMeta(tx *bbolt.Tx, key []byte, n uint64) error {
	if err := tx.Bucket(bucketMeta).Put(key,
		withChecksum(metaChecksumID, key, binary.BigEndian.AppendUint64(nil, n))); err != nil {
		return fmt.Errorf("writing the %s of the state: %w", key, err)
	}
	return nil
}

// raiseVersion sets the file's format version, unless that is higher already.
func raiseVersion(tx *bbolt.Tx, version uint64) error {
	current, err := getMeta(tx, keyVersion)
	if err != nil || current >= version {
		return err
	}
	return putMeta(tx, keyVersion, version)
}
