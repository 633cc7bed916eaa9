package raftnode

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// An intact record from the same node may still be older than the snapshot at which the log was compacted.
func TestStaleOrMissingSnapshotRecordIsRejected(t *testing.T) {
	t.Parallel()
	for _, kind := range []LogKind{LogSegments, LogBolt} {
		c := newCluster(t, 1, func(config *Config) { config.LogKind = kind })
		record := filepath.Join(c.configs[0].Dir, snapshotFile)
		var records [2][]byte
		for i := range records {
			for j := range uint64(20) {
				c.mustPropose(acceptCall(100*uint64(i)+j+1, nil))
			}
			if err := c.nodes[0].takeSnapshot(); err != nil {
				t.Fatal(err)
			}
			var err error
			if records[i], err = os.ReadFile(record); err != nil {
				t.Fatal(err)
			}
		}
		c.kill(0)
		wantRejected := func(what string) {
			t.Helper()
			n, err := Open(c.configs[0])
			if err == nil {
				_ = n.Stop(t.Context())
			}
			if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "queue rejoin ") {
				t.Errorf("%s, %s: %v", kind, what, err)
			}
		}
		if err := os.WriteFile(record, records[0], 0o600); err != nil {
			t.Fatal(err)
		}
		wantRejected("an older record")
		if err := os.Remove(record); err != nil {
			t.Fatal(err)
		}
		wantRejected("no record")
		if err := os.WriteFile(record, records[1], 0o600); err != nil {
			t.Fatal(err)
		}
		c.start(0)
		c.mustPropose(acceptCall(1000, nil))
	}
}

// Power may fail between any two of the three writes in saveRecord.
func TestSnapshotRecordIsValidAfterInterruptedSave(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, nil)
	c.mustPropose(acceptCall(1, nil))
	n := c.nodes[0]
	if err := n.takeSnapshot(); err != nil {
		t.Fatal(err)
	}
	older := *n.snapshots.latest
	newer := older
	newer.ID, newer.Index = "newer", older.Index+1
	found := &snapshotStore{log: n.checksummed}
	for _, s := range []recordChecksums{{checksumRecord(&older), checksumRecord(&newer)}, {nil, checksumRecord(&older)}, {checksumRecord(&older), nil}} {
		if err := n.checksummed.writeRecordChecksums(s); err != nil {
			t.Fatal(err)
		}
		found.latest = &older
		if err := found.verifyRecord(); err != nil {
			t.Errorf("the older one: %v", err)
		}
		if s.Next.equal(checksumRecord(&newer)) {
			found.latest = &newer
			if err := found.verifyRecord(); err != nil {
				t.Errorf("the newer one: %v", err)
			}
		}
		if s.Newest == nil {
			found.latest = nil
			if err := found.verifyRecord(); err != nil {
				t.Errorf("before the first: %v", err)
			}
		}
	}
}
