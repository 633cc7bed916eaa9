package statestore

import (
	"errors"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
)

// Earlier releases have no kinds. Such a release can open the store's bbolt file as long as no kind has written a
// record to it. After that, the file's format version must be higher, so that the release rejects the file rather than
// lose the record.
func TestFirstKindRecordRaisesFileVersion(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, err := Open(dir, 0, nil) // no minimum log index, and no Raft log to read payloads from
	if err != nil {
		t.Fatal(err)
	}
	version := func() (version uint64) {
		_ = s.db.View(func(tx *bbolt.Tx) error {
			version, err = getMeta(tx, keyVersion)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		return version
	}
	commit := func(index uint64, op fsm.Op) {
		if err := s.Commit(index, []fsm.Op{op}); err != nil {
			t.Fatal(err)
		}
		if err := s.Flush(index); err != nil {
			t.Fatal(err)
		}
	}
	commit(1, fsm.Op{Bucket: fsm.BucketLock, Key: []byte("scaler"), Value: []byte("1")})
	if got := version(); got != fileVersionBase {
		t.Errorf("without a kind: version %d", got)
	}
	// The key is the number of the kind, 1, followed by the kind's own key, "a".
	commit(2, fsm.Op{Bucket: fsm.BucketKindRecords, Key: []byte{1, 'a'}, Value: []byte("record")})
	if got := version(); got != fileVersionWithKinds {
		t.Errorf("with a record of a kind: version %d", got)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if s, err = Open(dir, 2, nil); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	kindRecords := ""
	if err := s.ForEachRecord(func(op fsm.Op) error {
		if op.Bucket == fsm.BucketKindRecords {
			kindRecords += string(op.Key[1:]) + string(op.Value)
		}
		return nil
	}); err != nil || kindRecords != "arecord" || version() != fileVersionWithKinds {
		t.Errorf("after a restart: %q, version %d, %v", kindRecords, version(), err)
	}
}

// A release without origins must reject a file with such a call by its version, instead of calling it damaged.
func TestFirstCallWithOriginRaisesFileVersion(t *testing.T) {
	t.Parallel()
	s, err := Open(t.TempDir(), 0, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	callWithState := func(state byte) fsm.Op {
		return fsm.Op{Bucket: fsm.BucketCall, Key: seqKey(uint64(state)), Value: append(make([]byte, 16), state)}
	}
	for i, step := range []struct {
		ops  []fsm.Op
		want uint64
	}{
		{[]fsm.Op{callWithState(0x01)}, fileVersionBase},
		// The first record of a kind, which is written later in the transaction, must not lower the version.
		{[]fsm.Op{callWithState(0x81), {Bucket: fsm.BucketKindRecords, Key: []byte{5}, Value: []byte{1}}}, 6},
	} {
		var version uint64
		err := errors.Join(s.Commit(uint64(i+1), step.ops), s.Flush(uint64(i+1)), s.db.View(func(tx *bbolt.Tx) (err error) {
			version, err = getMeta(tx, keyVersion)
			return err
		}))
		if err != nil || version != step.want {
			t.Errorf("step %d: version %d (%v), want %d", i, version, err, step.want)
		}
	}
}
