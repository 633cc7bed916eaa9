package raftnode

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	wal "github.com/slimfaas/slimfaas/queue/internal/storage/wal"
)

// faultyFile fails each write with this error, as long as there is one.
type faultyFile struct {
	logFile
	entries, values *atomic.Pointer[error]
}

func (f faultyFile) StoreLogs(logs []*raft.Log) error {
	if err := f.entries.Load(); err != nil {
		return *err
	}
	return f.logFile.StoreLogs(logs)
}

func (f faultyFile) Set(key, value []byte) error {
	if err := f.values.Load(); err != nil {
		return *err
	}
	return f.logFile.Set(key, value)
}

// After a failed fsync nobody knows what the disk has, and Raft would go on: the node ends. On a full disk it refuses,
// and goes on when there is room.
func TestAWriteOfTheLogThatFailsEndsTheNodeUnlessTheDiskIsFull(t *testing.T) {
	t.Parallel()
	var entries, values atomic.Pointer[error]
	c := newCluster(t, 1, func(config *Config) {
		config.file = func(f logFile) logFile { return faultyFile{f, &entries, &values} }
	})
	n := c.nodes[c.leader()]
	full := fmt.Errorf("writing: %w", syscall.ENOSPC)
	entries.Store(&full)
	if _, _, err := n.Propose(t.Context(), accept(1, nil)); err == nil {
		t.Fatal("accepted on a full disk")
	}
	entries.Store(nil)
	c.leader()
	c.mustPropose(accept(2, nil))
	select {
	case err := <-n.Done():
		t.Fatalf("a full disk has ended the node: %v", err)
	default:
	}
	failed := fmt.Errorf("syncing: %w", syscall.EIO)
	entries.Store(&failed)
	_, _, _ = n.Propose(t.Context(), accept(3, nil))
	select {
	case err := <-n.Done():
		if !errors.Is(err, syscall.EIO) {
			t.Errorf("ended with %v", err)
		}
	case <-time.After(10 * time.Second):
		t.Fatal("the node goes on with a log that has failed")
	}
	entries.Store(nil)
	// The next starts read the disk, and not what the kernel has kept, until one of them finds the disk in order.
	distrusted := func(want bool) {
		t.Helper()
		c.kill(0)
		eventually(t, fmt.Sprintf("directory that is distrusted: %t", want), func() bool {
			reread, err := disk.Reread(copyDir(t, c.configs[0].Dir))
			return reread == want && err == nil
		})
	}
	distrusted(true)
	values.Store(&failed)
	if n, err := Open(c.configs[0]); err == nil {
		c.nodes[0] = n
		t.Fatal("started without writing to its log")
	}
	distrusted(true)
	values.Store(nil)
	c.start(0)
	distrusted(false)
}

// A log whose own repair has failed is at its end, also when the disk was full.
func TestAnErrorEndsTheNode(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err  error
		ends bool
	}{
		{nil, false}, {syscall.ENOSPC, false}, {syscall.EDQUOT, false}, {syscall.EIO, true}, {errors.New("a gap"), true},
		{errors.Join(wal.ErrFailed, syscall.ENOSPC), true},
	} {
		var ended error
		g := &checksummedLog{fail: func(err error) { ended = err }}
		if got := g.written(c.err); !errors.Is(got, c.err) || (ended != nil) != c.ends {
			t.Errorf("%v: returned %v, ended the node with %v", c.err, got, ended)
		}
	}
}

// Raft has cut the end of the log, and takes its old last entry for the last until the next append. That one gets the
// ballast.
func TestAnAppendBehindACutGetsTheBallast(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	full := fmt.Errorf("writing: %w", syscall.ENOSPC)
	stat := func(string) (disk.Space, error) { return disk.Space{Used: 20, Total: 1 << 30}, nil }
	limits := disk.Limits{Refuse: 85, HandOver: 90, Ballast: 4096}
	d, err := disk.NewDisk(dir, limits, stat, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	segments := openTestLog(t, dir, LogSegments)
	defer segments.Close()
	var ended error
	g := &checksummedLog{
		file: fullFile{segments, func() bool { return d.Ballast() > 0 }, full},
		disk: d, watch: disk.NewWatch(writeSlots), fail: func(err error) { ended = err },
	}
	if err := segments.StoreLogs(someEntries(1, 9)); err != nil {
		t.Fatal(err)
	}
	if err := g.StoreLogs(someEntries(10, 10)); !errors.Is(err, syscall.ENOSPC) || d.Ballast() == 0 {
		t.Fatalf("an ordinary append: %v, a ballast of %d bytes", err, d.Ballast())
	}
	if err := g.DeleteRange(5, 9); err != nil {
		t.Fatal(err)
	}
	if err := g.StoreLogs(someEntries(5, 6)); err != nil || d.Ballast() != 0 || ended != nil {
		t.Fatalf("behind a cut: %v, a ballast of %d bytes, the node ended with %v", err, d.Ballast(), ended)
	}
	// Without a ballast, only a restart puts Raft right.
	g.file = fullFile{segments, func() bool { return true }, full}
	if err := errors.Join(g.StoreLogs(someEntries(7, 7)), ended); !errors.Is(err, syscall.ENOSPC) || ended != nil {
		t.Fatalf("an ordinary append: %v, the node ended with %v", err, ended)
	}
	if err := g.DeleteRange(6, 6); err != nil {
		t.Fatal(err)
	}
	if err := g.StoreLogs(someEntries(6, 6)); err == nil || ended == nil {
		t.Errorf("behind a cut, without a ballast: %v, the node ended with %v", err, ended)
	}
}

// fullFile has no room for entries while full says so.
type fullFile struct {
	logFile
	full func() bool
	err  error
}

func (f fullFile) StoreLogs(logs []*raft.Log) error {
	if f.full() {
		return f.err
	}
	return f.logFile.StoreLogs(logs)
}

// A node that ended while it took a snapshot from the leader has an old log behind which nothing fits. It goes.
func TestALogThatEndsBeforeTheSnapshotIsRemoved(t *testing.T) {
	t.Parallel()
	d := openTestLog(t, t.TempDir(), LogSegments)
	defer d.Close()
	g := offlineLog(d)
	if err := g.StoreLogs(someEntries(1, 10)); err != nil {
		t.Fatal(err)
	}
	snapshot := func(index uint64) raft.SnapshotStore {
		return &snapshots{latest: &raft.SnapshotMeta{ID: "s", Index: index, Term: 7}}
	}
	if last, _, err := g.verify(snapshot(10)); err != nil || last != 10 || len(entriesOf(t, d)) != 10 {
		t.Fatalf("with a snapshot at its end, the log ends at %d (%v)", last, err)
	}
	if last, term, err := g.verify(snapshot(100)); err != nil || last != 100 || term != 7 {
		t.Fatalf("ends at %d in term %d, %v", last, term, err)
	}
	if err := g.StoreLogs(someEntries(101, 102)); err != nil {
		t.Errorf("what the leader sends does not fit: %v", err)
	}
}

// A disk that fails at several starts, one after the other, leaves a directory that is still the node's own.
func TestStartsThatFailLeaveTheDirectoryItsOwn(t *testing.T) {
	t.Parallel()
	for _, first := range []bool{true, false} { // of all starts, or of a node that has run
		dir := t.TempDir()
		c := &cluster{t: t, nodes: make([]*Node, 1), configs: []Config{{
			Name: "queue-0", Members: []Member{{Name: "queue-0", RaftAddress: "127.0.0.1:0"}},
			ListenAddress: "127.0.0.1:0", Dir: dir, Log: testLog(t),
		}}}
		if !first {
			c.start(0)
			c.kill(0)
		}
		inTheWay := filepath.Join(dir, disk.IdentityFile+".new")
		if err := os.Mkdir(inTheWay, 0o700); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			if n, err := Open(c.configs[0]); err == nil {
				c.nodes[0] = n
				c.kill(0)
				t.Fatal("started without writing who it is")
			}
		}
		if err := os.Remove(inTheWay); err != nil {
			t.Fatal(err)
		}
		c.start(0)
		c.kill(0)
	}
}
