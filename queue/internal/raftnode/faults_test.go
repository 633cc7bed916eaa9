package raftnode

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// faultyFile fails appends with appendErr and stable store writes with setErr, while these are not nil.
type faultyFile struct {
	logstore.LogAndStableStore
	appendErr, setErr *atomic.Pointer[error]
}

func (f faultyFile) StoreLogs(logs []*raft.Log) error {
	if err := f.appendErr.Load(); err != nil {
		return *err
	}
	return f.LogAndStableStore.StoreLogs(logs)
}

func (f faultyFile) Set(key, value []byte) error {
	if err := f.setErr.Load(); err != nil {
		return *err
	}
	return f.LogAndStableStore.Set(key, value)
}

// After a failed fsync the disk's contents are unknown, so the node must stop. On a full disk it only rejects
// proposals, and resumes when there is space.
func TestLogWriteErrorStopsNodeUnlessDiskIsFull(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		var appendErr, setErr atomic.Pointer[error]
		c := newCluster(t, 1, func(config *Config) {
			config.wrapLogFile = func(f logstore.LogAndStableStore) logstore.LogAndStableStore {
				return faultyFile{f, &appendErr, &setErr}
			}
		})
		n := c.nodes[c.waitForLeader()]
		diskFullErr := fmt.Errorf("writing: %w", syscall.ENOSPC)
		appendErr.Store(&diskFullErr)
		// Propose a call with ID 1 and no payload.
		if _, _, err := n.Propose(t.Context(), acceptCallCommands(1, nil)); err == nil {
			t.Fatal("Propose() on a full disk succeeded, want an error")
		}
		appendErr.Store(nil)
		c.waitForLeader()
		c.mustPropose(acceptCallCommands(2, nil))
		select {
		case err := <-n.FatalError():
			t.Fatalf("a full disk stopped the node: %v", err)
		default:
		}
		ioErr := fmt.Errorf("syncing: %w", syscall.EIO)
		appendErr.Store(&ioErr)
		_, _, _ = n.Propose(t.Context(), acceptCallCommands(3, nil))
		select {
		case err := <-n.FatalError():
			if !errors.Is(err, syscall.EIO) {
				t.Errorf("fatal error = %v, want %v", err, syscall.EIO)
			}
		case <-time.After(10 * time.Second):
			t.Fatal("the node kept running after a failed log write")
		}
		appendErr.Store(nil)
		// After a failed write, the page cache may hold data that is not on disk. So the node leaves a marker
		// file that makes the next start evict the data directory from the cache. A start that fails with a disk
		// error leaves the marker again. EvictPageCacheIfWriteFailed reports the marker but also removes it, so
		// it is given a copy of the directory.
		stopAndCheckFailureMarker := func(want bool) {
			t.Helper()
			c.kill(0)
			eventually(t, fmt.Sprintf("disk failure marker present: %t", want), func() bool {
				marked, err := disk.EvictPageCacheIfWriteFailed(copyDir(t, c.configs[0].Dir))
				return marked == want && err == nil
			})
		}
		stopAndCheckFailureMarker(true)
		setErr.Store(&ioErr)
		if n, err := Open(c.configs[0]); err == nil {
			c.nodes[0] = n
			t.Fatal("Open() with an unwritable log succeeded, want an error")
		}
		stopAndCheckFailureMarker(true)
		setErr.Store(nil)
		c.start(0)
		stopAndCheckFailureMarker(false)
	})
}

// A node rejects a data directory whose identity file, which names its node and Raft log, does not match the
// log. Several failed starts in a row must not cause such a mismatch.
func TestRepeatedFailedStartsKeepDirectoryUsable(t *testing.T) {
	t.Parallel()
	for _, firstStart := range []bool{true, false} { // on a new directory, and on one that has been used
		dir := t.TempDir()
		c := &cluster{
			t:     t,
			nodes: make([]*Node, 1),
			configs: []Config{{
				Name: "queue-0", Members: []Member{{Name: "queue-0", RaftAddress: "127.0.0.1:0"}},
				ListenAddress: "127.0.0.1:0", Dir: dir, Log: testLog(t),
			}},
		}
		if !firstStart {
			c.start(0)
			c.kill(0)
		}
		// A directory with the name of the identity file's temporary file makes writing that file fail.
		blockingDir := filepath.Join(dir, disk.IdentityFile+".new")
		if err := os.Mkdir(blockingDir, 0o700); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			if n, err := Open(c.configs[0]); err == nil {
				c.nodes[0] = n
				c.kill(0)
				t.Fatal("Open() with an unwritable identity file succeeded, want an error")
			}
		}
		if err := os.Remove(blockingDir); err != nil {
			t.Fatal(err)
		}
		c.start(0)
		c.kill(0)
	}
}
