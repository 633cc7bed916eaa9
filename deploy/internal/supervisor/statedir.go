package supervisor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/shared/atomicfile"
	holds "github.com/slimfaas/slimfaas/shared/hold"
	"github.com/slimfaas/slimfaas/shared/notify"
)

// discoveryCacheFile stores the port and health check detected for each function (replicas.DiscoveryCache).
// The file keeps its name from earlier releases.
const discoveryCacheFile = "habits.json"

// stateDir is a state directory that this process has locked. It holds the data, logs and secrets of one
// stack: a supervisor and the SlimFaas processes that it runs.
type stateDir struct {
	dir  string
	lock *os.File // holds an exclusive flock until it is closed
}

func (s stateDir) path(parts ...string) string {
	return filepath.Join(append([]string{s.dir}, parts...)...)
}

// isPaused reports whether a function is kept at zero replicas by `slimfaas pause`. The scalers (the
// autoscaling processes) record that in a file in this directory, which package holds reads.
func (s stateDir) isPaused(function string) bool {
	return slices.Contains(holds.ReadPaused(s.dir), function)
}

// lockTimeout is how long to wait for the previous supervisor to exit.
const lockTimeout = 40 * time.Second

// lockStateDir creates and locks a state directory. If another supervisor still holds the lock after the
// timeout, the error identifies it.
func lockStateDir(ctx context.Context, dir string, timeout time.Duration) (stateDir, error) {
	s := stateDir{dir: dir}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return s, fmt.Errorf("creating the state directory: %w", err)
	}
	lock, err := os.OpenFile(s.path("local.lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return s, fmt.Errorf("opening the lock of the state directory: %w", err)
	}
	err = unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	for deadline := time.Now().Add(timeout); errors.Is(err, unix.EWOULDBLOCK) && time.Now().Before(deadline) &&
		notify.Sleep(ctx, pollInterval); {
		err = unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	}
	if err != nil {
		defer lock.Close()
		if !errors.Is(err, unix.EWOULDBLOCK) {
			return s, fmt.Errorf("locking the state directory %s: %w", dir, err)
		}
		holder, _ := io.ReadAll(io.LimitReader(lock, 200)) // best effort
		return s, fmt.Errorf("the state directory %s is in use by another SlimFaas (%s)",
			dir, strings.TrimSpace(string(holder)))
	}
	if err := lock.Truncate(0); err == nil {
		_, _ = fmt.Fprintf(lock, "pid %d since %s\n", os.Getpid(), time.Now().Format(time.RFC3339)) // best effort
	}
	s.lock = lock
	return s, nil
}

func (s stateDir) unlock() { s.lock.Close() }

// createDirs creates the subdirectories that the stack needs, and a .gitignore that excludes everything.
// "runs" is for the results of job runs, and "queue-N" for one node of the queue, the replicated store of
// async calls.
func (s stateDir) createDirs(queueNodeCount int) error {
	gitignorePath := s.path(".gitignore")
	// A power cut may have left an earlier release's file empty.
	if info, err := os.Stat(gitignorePath); err != nil || info.Size() == 0 {
		const content = "# Data, logs and secrets of a local SlimFaas.\n*\n"
		if err := atomicfile.WriteSync(gitignorePath, []byte(content)); err != nil {
			return fmt.Errorf("writing .gitignore in the state directory: %w", err)
		}
	}
	names := []string{"pids", "logs", "runs", "secrets"}
	for i := range queueNodeCount {
		names = append(names, fmt.Sprintf("queue-%d", i))
	}
	for _, name := range names {
		if err := os.MkdirAll(s.path(name), 0o700); err != nil {
			return fmt.Errorf("creating a state subdirectory: %w", err)
		}
	}
	return nil
}

// deleteData removes the queue's data, the results of job runs and the list of paused functions.
func (s stateDir) deleteData() error {
	queueDirs, err := filepath.Glob(s.path("queue-[0-9]*"))
	if err != nil {
		return fmt.Errorf("listing the queue's data: %w", err)
	}
	return removeAll(append(queueDirs, s.path("runs"), s.path(holds.PausedFile))...)
}

// deleteAll removes what deleteData does, and also logs, port assignments, the discovery cache and secrets.
func (s stateDir) deleteAll() error {
	if err := s.deleteData(); err != nil {
		return err
	}
	return removeAll(s.path("logs"), s.path("ports.json"), s.path(discoveryCacheFile), s.path("prometheus.json"),
		s.path("secrets"))
}

func removeAll(paths ...string) error {
	for _, path := range paths {
		if err := os.RemoveAll(path); err != nil {
			return fmt.Errorf("emptying the state: %w", err)
		}
	}
	return nil
}

// checkNodeCount returns an error if the existing queue data was written by a cluster of another size. The
// nodes would disagree on the membership.
func (s stateDir) checkNodeCount(queueNodeCount int) error {
	names, err := filepath.Glob(s.path("queue-[0-9]*", "*"))
	if err != nil {
		return fmt.Errorf("listing the queue's data: %w", err)
	}
	nodeDirs := map[string]bool{}
	for _, name := range names {
		nodeDirs[filepath.Dir(name)] = true
	}
	if len(nodeDirs) == 0 || len(nodeDirs) == queueNodeCount {
		return nil
	}
	return fmt.Errorf("%s holds the data of %d queue nodes, but the manifest specifies %d: correct cluster.nodes, "+
		"or use another --state (--clean deletes all stored calls and data)", s.dir, len(nodeDirs), queueNodeCount)
}
