package logstore

import (
	"testing"

	"github.com/hashicorp/raft"
)

// saveRecord makes three writes: the checksums of both the old and the new snapshot record, then the record,
// then the new checksum alone. Power may fail between any two, and the record on disk must still be accepted.
func TestSnapshotRecordIsValidAfterInterruptedSave(t *testing.T) {
	t.Parallel()
	d := openTestLog(t, t.TempDir(), LogSegments)
	defer d.Close()
	log := NewOfflineLog(d)
	older := raft.SnapshotMeta{Version: raft.SnapshotVersionMax, ID: "2-4", Index: 4, Term: 2}
	newer := older
	newer.ID, newer.Index = "newer", older.Index+1
	snapshots := &SnapshotStore{log: log}
	for _, checksums := range []recordChecksums{
		{checksumRecord(&older), checksumRecord(&newer)}, {nil, checksumRecord(&older)}, {checksumRecord(&older), nil},
	} {
		if err := log.writeRecordChecksums(checksums); err != nil {
			t.Fatal(err)
		}
		snapshots.latest = &older
		if err := snapshots.VerifyRecord(); err != nil {
			t.Errorf("the older one: %v", err)
		}
		if checksums.Replacement.equal(checksumRecord(&newer)) {
			snapshots.latest = &newer
			if err := snapshots.VerifyRecord(); err != nil {
				t.Errorf("the newer one: %v", err)
			}
		}
		if checksums.Current == nil {
			snapshots.latest = nil
			if err := snapshots.VerifyRecord(); err != nil {
				t.Errorf("before the first: %v", err)
			}
		}
	}
}
