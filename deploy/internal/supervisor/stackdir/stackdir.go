// Package stackdir manages the state directory of a running stack: its lock, its subdirectories and their deletion.
package stackdir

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

	"github.com/slimfaas/slimfaas/shared/util/atomicfile"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

// DiscoveryCacheFile stores the port and health check detected for each function (replicas.DiscoveryCache).
// The file keeps its name from earlier releases.
const DiscoveryCacheFile = "habits.json"

// Dir is a state directory that this process has locked. It holds the data, logs and secrets of one
// stack: a supervisor and the SlimFaas processes that it runs.
type Dir struct {
	Root string
	lock *os.File // holds an exclusive flock until it is closed
}

// Path returns the path of a file in the directory.
func (s Dir) Path(parts ...string) string {
	return filepath.Join(append([]string{s.Root}, parts...)...)
}

// IsPaused reports whether a function is kept at zero replicas by `slimfaas pause`. The scalers record that in a file
// in this directory, which package override reads.
func (s Dir) IsPaused(function string) bool {
	return slices.Contains(override.ReadPaused(s.Root), function)
}

// LockTimeout is how long to wait for the previous supervisor to exit.
const LockTimeout = 40 * time.Second

const lockPollInterval = 25 * time.Millisecond

// Lock creates and locks a state directory. If another supervisor still holds the lock after the
// timeout, the error identifies it.
func Lock(ctx context.Context, dir string, timeout time.Duration) (Dir, error) {
	s := Dir{Root: dir}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return s, fmt.Errorf("creating the state directory: %w", err)
	}
	lock, err := os.OpenFile(s.Path("local.lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return s, fmt.Errorf("opening the lock of the state directory: %w", err)
	}
	err = unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	for deadline := time.Now().Add(timeout); errors.Is(err, unix.EWOULDBLOCK) && time.Now().Before(deadline) &&
		notify.Sleep(ctx, lockPollInterval); {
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

// Unlock lets another supervisor use the directory.
func (s Dir) Unlock() { s.lock.Close() }

// CreateDirs creates the subdirectories that the stack needs, and a .gitignore that excludes everything.
// "runs" is for the results of job runs, and "queue-N" for one node of the queue, the replicated store of
// async calls.
func (s Dir) CreateDirs(queueNodeCount int) error {
	gitignorePath := s.Path(".gitignore")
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
		if err := os.MkdirAll(s.Path(name), 0o700); err != nil {
			return fmt.Errorf("creating a state subdirectory: %w", err)
		}
	}
	return nil
}

// DeleteData removes the queue's data, the results of job runs and the list of paused functions.
func (s Dir) DeleteData() error {
	queueDirs, err := filepath.Glob(s.Path("queue-[0-9]*"))
	if err != nil {
		return fmt.Errorf("listing the queue's data: %w", err)
	}
	return removeAll(append(queueDirs, s.Path("runs"), s.Path(override.PausedFile))...)
}

// DeleteAll removes what DeleteData does, and also logs, port assignments, the discovery cache and secrets.
func (s Dir) DeleteAll() error {
	if err := s.DeleteData(); err != nil {
		return err
	}
	return removeAll(s.Path("logs"), s.Path("ports.json"), s.Path(DiscoveryCacheFile), s.Path("prometheus.json"),
		s.Path("secrets"))
}

func removeAll(paths ...string) error {
	for _, path := range paths {
		if err := os.RemoveAll(path); err != nil {
			return fmt.Errorf("emptying the state: %w", err)
		}
	}
	return nil
}

// CheckNodeCount returns an error if the existing queue data was written by a cluster of another size. The
// nodes would disagree on the membership.
func (s Dir) CheckNodeCount(queueNodeCount int) error {
	names, err := filepath.Glob(s.Path("queue-[0-9]*", "*"))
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
		"or use another --state (--clean deletes all stored calls and data)", s.Root, len(nodeDirs), queueNodeCount)
}
