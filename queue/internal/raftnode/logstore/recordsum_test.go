package logstore

import (
	"testing"

	"github.com/hashicorp/raft"
)

// Power may fail between any two of the three writes in saveRecord.
func TestSnapshotRecordIsValidAfterInterruptedSave(t *testing.T) {
	t.Parallel()
	d := openTestLog(t, t.TempDir(), LogSegments)
	defer d.Close()
	log := NewOfflineLog(d)
	older := raft.SnapshotMeta{Version: raft.SnapshotVersionMax, ID: "2-4", Index: 4, Term: 2}
	newer := older
	newer.ID, newer.Index = "newer", older.Index+1
	snapshots := &SnapshotStore{log: log}
	for _, s := range []recordChecksums{
		{checksumRecord(&older), checksumRecord(&newer)}, {nil, checksumRecord(&older)}, {checksumRecord(&older), nil},
	} {
		if err := log.writeRecordChecksums(s); err != nil {
			t.Fatal(err)
		}
		snapshots.latest = &older
		if err := snapshots.VerifyRecord(); err != nil {
			t.Errorf("the older one: %v", err)
		}
		if s.Replacement.equal(checksumRecord(&newer)) {
			snapshots.latest = &newer
			if err := snapshots.VerifyRecord(); err != nil {
				t.Errorf("the newer one: %v", err)
			}
		}
		if s.Current == nil {
			snapshots.latest = nil
			if err := snapshots.VerifyRecord(); err != nil {
				t.Errorf("before the first: %v", err)
			}
		}
	}
}
