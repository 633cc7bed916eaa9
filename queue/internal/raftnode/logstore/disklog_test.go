package logstore

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
)

// openTestLog opens the log in dir. kind selects where entries are kept: in segment files in the subdirectory
// "log" (LogSegments), or in the bbolt file raft.db (LogBolt). The term and vote are always in raft.db.
func openTestLog(t *testing.T, dir string, kind LogKind) *DiskLog {
	t.Helper()
	d, err := OpenDiskLog(dir, kind)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// verifyAndListIndexes verifies that all entries in s match makeEntries, and returns their indexes.
func verifyAndListIndexes(t *testing.T, s raft.LogStore) (indexes []uint64) {
	t.Helper()
	first, err := s.FirstIndex()
	if err != nil {
		t.Fatal(err)
	}
	last, err := s.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	for i := first; i != 0 && i <= last; i++ {
		var l raft.Log
		if err := s.GetLog(i, &l); err != nil {
			t.Fatalf("GetLog(%d) failed: %v", i, err)
		}
		if l.Index != i {
			t.Fatalf("GetLog() returned entry %d, want %d", l.Index, i)
		}
		if want := string(rune('a' + i)); string(l.Data) != want {
			t.Fatalf("data of entry %d = %q, want %q", i, l.Data, want)
		}
		indexes = append(indexes, i)
	}
	return indexes
}

// makeEntries returns the entries from first to last, inclusive, each with a term and data derived from its
// index.
func makeEntries(first, last uint64) (logs []*raft.Log) {
	for i := first; i <= last; i++ {
		logs = append(logs, &raft.Log{Index: i, Term: i / 3, Type: raft.LogCommand, Data: []byte(string(rune('a' + i)))})
	}
	return logs
}

func TestEntryRoundTrip(t *testing.T) {
	t.Parallel()
	d := openTestLog(t, t.TempDir(), LogSegments)
	defer d.Close()
	want := raft.Log{
		Index:      5,
		Term:       7,
		Type:       raft.LogConfiguration,
		Data:       []byte("data"),
		Extensions: []byte("more"),
		AppendedAt: time.Unix(3, 4),
	}
	if err := d.StoreLog(&want); err != nil {
		t.Fatal(err)
	}
	var got raft.Log
	if err := d.GetLog(5, &got); err != nil {
		t.Fatal(err)
	}
	got.AppendedAt, want.AppendedAt = got.AppendedAt.UTC(), want.AppendedAt.UTC() // the time zone does not matter
	if !reflect.DeepEqual(got, want) {
		t.Errorf("GetLog(5) = %+v, want %+v", got, want)
	}
	if err := d.GetLog(6, &got); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("GetLog(6) error = %v, want %v", err, raft.ErrLogNotFound)
	}
}

func TestEntriesAreDeletedAtTheEndsOnly(t *testing.T) {
	t.Parallel()
	d := openTestLog(t, t.TempDir(), LogSegments)
	defer d.Close()
	if err := d.StoreLogs(makeEntries(1, 9)); err != nil {
		t.Fatal(err)
	}
	if err := d.DeleteRange(3, 4); err == nil {
		t.Error("DeleteRange() in the middle of the log succeeded, want an error")
	}
	// Delete from the front, from the back, and beyond the last entry (which does nothing).
	for _, r := range [][2]uint64{{1, 2}, {8, 9}, {20, 30}} {
		if err := d.DeleteRange(r[0], r[1]); err != nil {
			t.Fatal(err)
		}
	}
	if got := verifyAndListIndexes(t, d); !slices.Equal(got, []uint64{3, 4, 5, 6, 7}) {
		t.Errorf("indexes in the log = %v, want 3 to 7", got)
	}
}

func TestBoltLogMigratesToSegmentsButNotBack(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	boltLog := openTestLog(t, dir, LogBolt)
	if err := errors.Join(boltLog.StoreLogs(makeEntries(3, 12)), NewOfflineLog(boltLog).SetUint64([]byte("CurrentTerm"), 4),
		boltLog.Close()); err != nil {
		t.Fatal(err)
	}
	migratedLog := openTestLog(t, dir, LogSegments)
	if got := verifyAndListIndexes(t, migratedLog); !slices.Equal(got, []uint64{3, 4, 5, 6, 7, 8, 9, 10, 11, 12}) {
		t.Errorf("indexes in the migrated log = %v, want 3 to 12", got)
	}
	if term, err := NewOfflineLog(migratedLog).GetUint64([]byte("CurrentTerm")); err != nil {
		t.Errorf("reading CurrentTerm after the migration failed: %v", err)
	} else if term != 4 {
		t.Errorf("CurrentTerm after the migration = %d, want 4", term)
	}
	if firstInBolt, err := migratedLog.bolt.FirstIndex(); err != nil {
		t.Errorf("FirstIndex() of raft.db after the migration failed: %v", err)
	} else if firstInBolt != 0 {
		t.Errorf("raft.db has entry %d after the migration, want no entries", firstInBolt)
	}
	if err := migratedLog.Close(); err != nil {
		t.Fatal(err)
	}
	if reopened, err := OpenDiskLog(dir, LogBolt); err == nil {
		_ = reopened.Close()
		t.Error("OpenDiskLog(LogBolt) with entries in segments succeeded, want an error")
	}
}

func TestMissingBoltFileOrSegmentsAreDetected(t *testing.T) {
	t.Parallel()
	for _, removedName := range []string{"raft.db", "log"} {
		dir := t.TempDir()
		d := openTestLog(t, dir, LogSegments)
		if err := errors.Join(d.StoreLogs(makeEntries(1, 3)), d.Close(),
			os.RemoveAll(filepath.Join(dir, removedName))); err != nil {
			t.Fatal(err)
		}
		if _, err := OpenDiskLog(dir, LogSegments); !errors.Is(err, admission.ErrLostLog) {
			t.Errorf("OpenDiskLog() without %s: error = %v, want %v", removedName, err, admission.ErrLostLog)
		}
	}
}
