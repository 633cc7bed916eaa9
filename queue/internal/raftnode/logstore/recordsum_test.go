package logstore

import (
	"testing"

	"github.com/hashicorp/raft"
)

// The snapshot record is the file that holds the metadata of the latest Raft snapshot. Its checksums are
// stored with the log. SnapshotStore.saveRecord makes three writes: the checksums of both the old and the new
// record, then the record, then the new checksum alone. Power may fail between any two, and the record on
// disk must still be accepted.
func TestSnapshotRecordIsValidAfterInterruptedSave(t *testing.T) {
	t.Parallel()
	diskLog := openTestLog(t, t.TempDir(), LogSegments)
	defer diskLog.Close()
	// "Offline" means that no Raft node runs on the log.
	log := NewOfflineLog(diskLog)
	older := raft.SnapshotMeta{Version: raft.SnapshotVersionMax, ID: "2-4", Index: 4, Term: 2}
	newer := older
	newer.ID = "newer"
	newer.Index = older.Index + 1
	snapshots := &SnapshotStore{log: log}
	// Each pair is {Current, Replacement}: during a later save, during the first save, and after a save.
	for _, checksums := range []recordChecksums{
		{checksumRecord(&older), checksumRecord(&newer)}, {nil, checksumRecord(&older)}, {checksumRecord(&older), nil},
	} {
		if err := log.writeRecordChecksums(checksums); err != nil {
			t.Fatal(err)
		}
		snapshots.latest = &older
		if err := snapshots.VerifyRecord(); err != nil {
			t.Errorf("VerifyRecord() of the older snapshot = %v, want nil", err)
		}
		if checksums.Replacement.equal(checksumRecord(&newer)) {
			snapshots.latest = &newer
			if err := snapshots.VerifyRecord(); err != nil {
				t.Errorf("VerifyRecord() of the newer snapshot = %v, want nil", err)
			}
		}
		if checksums.Current == nil {
			snapshots.latest = nil
			if err := snapshots.VerifyRecord(); err != nil {
				t.Errorf("VerifyRecord() before the first snapshot = %v, want nil", err)
			}
		}
	}
}
