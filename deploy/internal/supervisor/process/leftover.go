package process

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/shared/atomicfile"
)

// endWithin is how long killed processes may take to disappear.
const endWithin = 5 * time.Second

// endStrays kills all that carries the mark until nothing is left. reap collects dead children and says whether some live.
func endStrays(state string, reap func() bool) error {
	deadline := time.Now().Add(endWithin)
	for {
		left := strays(state)
		for _, pid := range left {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		if children := reap(); len(left) == 0 && !children {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("ending what was started: processes %v are still there after %v", left, endWithin)
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// EndLeftovers kills what an earlier supervisor of the same state directory left, by pid file (pid and start time, with the
// process's group) and by mark, and empties the folder of pid files. It returns the names of the processes it found alive.
// The caller holds the lock of the state directory.
func EndLeftovers(state, pidDir string) ([]string, error) {
	entries, err := os.ReadDir(pidDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("reading the folder of pid files: %w", err)
	}
	var found []string
	for _, e := range entries {
		name, ok := strings.CutSuffix(e.Name(), ".pid")
		if !ok {
			continue
		}
		path := filepath.Join(pidDir, e.Name())
		if pid, start, err := readPid(path); err == nil && alive(pid, start) {
			found = append(found, name)
			_ = syscall.Kill(-pid, syscall.SIGKILL)
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		if err := os.Remove(path); err != nil {
			return found, fmt.Errorf("removing an old pid file: %w", err)
		}
	}
	for _, pid := range strays(state) {
		found = append(found, fmt.Sprintf("process %d of %s", pid, markOf(pid, markProcess)))
	}
	return found, endStrays(state, func() bool { return false })
}

// A pid file holds the pid and the kernel's start time: together they name a process for as long as the machine is up.
func writePid(dir string, p *Process) error {
	path := filepath.Join(dir, p.Name+".pid")
	if err := atomicfile.Write(path, fmt.Appendf(nil, "%d %d\n", p.PID, p.ticks)); err != nil {
		return fmt.Errorf("keeping a pid: %w", err)
	}
	return nil
}

func readPid(path string) (pid int, start uint64, err error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return 0, 0, err
	}
	_, err = fmt.Sscan(string(content), &pid, &start)
	if err == nil && pid <= 1 {
		err = fmt.Errorf("pid %d cannot be", pid)
	}
	return pid, start, err
}

// removePid removes the file unless it belongs to a successor of the same name already.
func removePid(dir string, p *Process) {
	path := filepath.Join(dir, p.Name+".pid")
	if pid, start, err := readPid(path); err == nil && pid == p.PID && start == p.ticks {
		_ = os.Remove(path)
	}
}
