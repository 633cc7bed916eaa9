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

// faultyFile fails appends with appendErr and stable store writes with setErr, while these are not nil.
type faultyFile struct {
	logFile
	appendErr, setErr *atomic.Pointer[error]
}

func (f faultyFile) StoreLogs(logs []*raft.Log) error {
	if err := f.appendErr.Load(); err != nil {
		return *err
	}
	return f.logFile.StoreLogs(logs)
}

func (f faultyFile) Set(key, value []byte) error {
	if err := f.setErr.Load(); err != nil {
		return *err
	}
	return f.logFile.Set(key, value)
}

// After a failed fsync the disk's contents are unknown, so the node must stop. On a full disk it only rejects
// proposals, and resumes when there is space.
func TestLogWriteErrorStopsNodeUnlessDiskIsFull(t *testing.T) {
	t.Parallel()
	var appendErr, setErr atomic.Pointer[error]
	c := newCluster(t, 1, func(config *Config) {
		config.wrapLogFile = func(f logFile) logFile { return faultyFile{f, &appendErr, &setErr} }
	})
	n := c.nodes[c.waitForLeader()]
	full := fmt.Errorf("writing: %w", syscall.ENOSPC)
	appendErr.Store(&full)
	if _, _, err := n.Propose(t.Context(), acceptCall(1, nil)); err == nil {
		t.Fatal("accepted on a full disk")
	}
	appendErr.Store(nil)
	c.waitForLeader()
	c.mustPropose(acceptCall(2, nil))
	select {
	case err := <-n.Done():
		t.Fatalf("a full disk stopped the node: %v", err)
	default:
	}
	failed := fmt.Errorf("syncing: %w", syscall.EIO)
	appendErr.Store(&failed)
	_, _, _ = n.Propose(t.Context(), acceptCall(3, nil))
	select {
	case err := <-n.Done():
		if !errors.Is(err, syscall.EIO) {
			t.Errorf("ended with %v", err)
		}
	case <-time.After(10 * time.Second):
		t.Fatal("the node kept running after a failed log write")
	}
	appendErr.Store(nil)
	// Later starts bypass the page cache, until one of them succeeds.
	wantMarked := func(want bool) {
		t.Helper()
		c.kill(0)
		eventually(t, fmt.Sprintf("disk failure marker present: %t", want), func() bool {
			reread, err := disk.DropCacheIfMarked(copyDir(t, c.configs[0].Dir))
			return reread == want && err == nil
		})
	}
	wantMarked(true)
	setErr.Store(&failed)
	if n, err := Open(c.configs[0]); err == nil {
		c.nodes[0] = n
		t.Fatal("started without writing to its log")
	}
	wantMarked(true)
	setErr.Store(nil)
	c.start(0)
	wantMarked(false)
}

// A full disk is not fatal, unless the log also failed to undo the partial write.
func TestWhichWriteErrorsAreFatal(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err   error
		fatal bool
	}{
		{nil, false}, {syscall.ENOSPC, false}, {syscall.EDQUOT, false}, {syscall.EIO, true}, {errors.New("a gap"), true},
		{errors.Join(wal.ErrFailed, syscall.ENOSPC), true},
	} {
		var fatalErr error
		g := &checksummedLog{fail: func(err error) { fatalErr = err }}
		if got := g.checkWriteError(c.err); !errors.Is(got, c.err) || (fatalErr != nil) != c.fatal {
			t.Errorf("%v: returned %v, fatal error %v", c.err, got, fatalErr)
		}
	}
}

// After truncating the log's tail, Raft's cached last entry is wrong until the next append. That append must
// not fail, so it may use the ballast.
func TestAppendAfterTruncationUsesBallast(t *testing.T) {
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
	var fatalErr error
	g := &checksummedLog{
		file: fullFile{segments, func() bool { return d.Ballast() > 0 }, full},
		disk: d, watch: disk.NewWatch(writeSlots), fail: func(err error) { fatalErr = err },
	}
	if err := segments.StoreLogs(makeEntries(1, 9)); err != nil {
		t.Fatal(err)
	}
	if err := g.StoreLogs(makeEntries(10, 10)); !errors.Is(err, syscall.ENOSPC) || d.Ballast() == 0 {
		t.Fatalf("an ordinary append: %v, a ballast of %d bytes", err, d.Ballast())
	}
	if err := g.DeleteRange(5, 9); err != nil {
		t.Fatal(err)
	}
	if err := g.StoreLogs(makeEntries(5, 6)); err != nil || d.Ballast() != 0 || fatalErr != nil {
		t.Fatalf("append after truncation: %v, ballast %d bytes, fatal error %v", err, d.Ballast(), fatalErr)
	}
	// Without ballast the append fails, and only a restart corrects Raft's cached last entry.
	g.file = fullFile{segments, func() bool { return true }, full}
	if err := errors.Join(g.StoreLogs(makeEntries(7, 7)), fatalErr); !errors.Is(err, syscall.ENOSPC) || fatalErr != nil {
		t.Fatalf("ordinary append: %v, fatal error %v", err, fatalErr)
	}
	if err := g.DeleteRange(6, 6); err != nil {
		t.Fatal(err)
	}
	if err := g.StoreLogs(makeEntries(6, 6)); err == nil || fatalErr == nil {
		t.Errorf("append after truncation without ballast: %v, fatal error %v", err, fatalErr)
	}
}

// fullFile fails appends with err while full returns true.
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

// A node that crashed while installing a snapshot has an old log to which later entries cannot be appended.
func TestVerifyRemovesLogOlderThanSnapshot(t *testing.T) {
	t.Parallel()
	d := openTestLog(t, t.TempDir(), LogSegments)
	defer d.Close()
	g := newOfflineLog(d)
	if err := g.StoreLogs(makeEntries(1, 10)); err != nil {
		t.Fatal(err)
	}
	snapshot := func(index uint64) raft.SnapshotStore {
		return &snapshotStore{latest: &raft.SnapshotMeta{ID: "s", Index: index, Term: 7}}
	}
	if last, _, err := g.verify(snapshot(10)); err != nil || last != 10 || len(checkedIndexes(t, d)) != 10 {
		t.Fatalf("with a snapshot at its end, the log ends at %d (%v)", last, err)
	}
	if last, term, err := g.verify(snapshot(100)); err != nil || last != 100 || term != 7 {
		t.Fatalf("ends at %d in term %d, %v", last, term, err)
	}
	if err := g.StoreLogs(makeEntries(101, 102)); err != nil {
		t.Errorf("appending after the snapshot: %v", err)
	}
}

// Several failed starts in a row must not make the directory look like a foreign or rolled-back one.
func TestRepeatedFailedStartsKeepDirectoryUsable(t *testing.T) {
	t.Parallel()
	for _, firstStart := range []bool{true, false} { // on a new directory, and on one that has been used
		dir := t.TempDir()
		c := &cluster{t: t, nodes: make([]*Node, 1), configs: []Config{{
			Name: "queue-0", Members: []Member{{Name: "queue-0", RaftAddress: "127.0.0.1:0"}},
			ListenAddress: "127.0.0.1:0", Dir: dir, Log: testLog(t),
		}}}
		if !firstStart {
			c.start(0)
			c.kill(0)
		}
		obstacle := filepath.Join(dir, disk.IdentityFile+".new")
		if err := os.Mkdir(obstacle, 0o700); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			if n, err := Open(c.configs[0]); err == nil {
				c.nodes[0] = n
				c.kill(0)
				t.Fatal("started without writing the identity file")
			}
		}
		if err := os.Remove(obstacle); err != nil {
			t.Fatal(err)
		}
		c.start(0)
		c.kill(0)
	}
}
