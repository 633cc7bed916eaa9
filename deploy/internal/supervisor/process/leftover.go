package process

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/atomicfile"
)

// killTimeout is how long to wait for processes to exit after SIGKILL.
const killTimeout = 5 * time.Second

// leftoverSearch finds the processes of a state directory's supervisors, by their marks and by member records.
type leftoverSearch struct {
	stateDir string
	records  []memberRecord
	scope    stopScope
}

func newLeftoverSearch(stateDir string, records ...memberRecord) *leftoverSearch {
	s := &leftoverSearch{stateDir: stateDir, records: records, scope: stopScope{sessions: map[int]bool{}}}
	for _, record := range records {
		s.scope.ports = append(s.scope.ports, record.Ports...)
	}
	return s
}

// supervisorSessionOf returns the Manager.sessionID of the supervisor from which a process descends, if any.
func (s *leftoverSearch) supervisorSessionOf(info procInfo) (sessionID int, found bool) {
	for _, record := range s.records {
		if startTicks, ok := record.StartTicksByPID[info.pid]; ok && startTicks == info.startTicks {
			return record.SessionID, true
		}
	}
	if envValue(info.pid, envStateDir) != s.stateDir {
		return 0, false
	}
	mark := envValue(info.pid, envProcessMark) // empty if the process has begun to exit or exec since
	return sessionOfMark(mark), mark != ""
}

// scan extends the scope, and returns the running processes, except this one, by pid.
func (s *leftoverSearch) scan() (toKill, spared map[int]procInfo) {
	all := slices.DeleteFunc(listProcesses(), func(info procInfo) bool {
		return info.isZombie || info.pid <= 1 || info.pid == os.Getpid()
	})
	toKill = map[int]procInfo{}
	hasLeftover := map[int]bool{} // by session
	for _, info := range all {
		if sessionID, found := s.supervisorSessionOf(info); found {
			toKill[info.pid], hasLeftover[info.sessionID] = info, true
			s.scope.sessions[cmp.Or(sessionID, info.sessionID)] = true // with 0, its supervisor spares nothing
		}
	}
	// The detached parent of a marked process may have overwritten its own mark, as Chromium does.
	related := withDescendants(all, func(info procInfo) bool {
		return hasLeftover[info.sessionID] && !s.scope.sessions[info.sessionID]
	})
	s.scope.claimListeners(related)
	spared = s.scope.findDetached(related)
	for pid := range spared {
		delete(toKill, pid)
	}
	return toKill, spared
}

// pauseAfterSweep lets processes that end in quick succession, such as short job runs, share the next sweep. A sweep
// reads every process of the machine, so the pause keeps sweeps to 5 % of the time. It lasts at most a second.
func pauseAfterSweep(quit <-chan struct{}, took time.Duration) {
	select {
	case <-quit:
	case <-time.After(min(19*took, time.Second)):
	}
}

// killAll kills the processes that are not spared, and repeats until none is left. reap must collect exited children
// and report whether any remain to be waited for.
func (s *leftoverSearch) killAll(reap func() bool) error {
	var deadline time.Time       // counts from the first signal, because a scan can be slow
	killed := map[int]procInfo{} // a dying process loses its mark before it closes its ports
	for {
		remaining, _ := s.scan()
		maps.DeleteFunc(killed, func(pid int, info procInfo) bool { return !isAlive(pid, info.startTicks) })
		for pid, info := range remaining {
			if syscall.Kill(pid, syscall.SIGKILL) == nil {
				killed[pid] = info
			}
		}
		hasChildren := reap()
		if len(killed) == 0 && !hasChildren {
			return nil
		}
		if deadline.IsZero() {
			deadline = time.Now().Add(killTimeout)
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("killing child processes: %v still running after %v",
				slices.Sorted(maps.Keys(killed)), killTimeout)
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// KillLeftovers kills the processes that an earlier supervisor of the same state directory left behind, and
// returns their names. It finds them by the environment variables that the supervisor gave them, and by the
// pid files and member records, which it removes. For a pid file it kills the whole process group. The caller must
// hold the lock of the state directory.
//
// It spares what that supervisor would have spared. If the supervisor has crashed, sparedNote names those processes.
func KillLeftovers(stateDir, pidDir string) (killedNames []string, sparedNote string, err error) {
	entries, readErr := os.ReadDir(pidDir)
	if readErr != nil && !errors.Is(readErr, fs.ErrNotExist) {
		return nil, "", fmt.Errorf("reading the pid directory: %w", readErr)
	}
	var paths []string
	var records []memberRecord
	for _, e := range entries {
		path := filepath.Join(pidDir, e.Name())
		switch filepath.Ext(path) {
		case ".pid":
			if pid, startTicks, err := readPidFile(path); err == nil && isAlive(pid, startTicks) {
				killedNames = append(killedNames, strings.TrimSuffix(e.Name(), ".pid"))
				_ = syscall.Kill(-pid, syscall.SIGKILL)
				_ = syscall.Kill(pid, syscall.SIGKILL)
			}
		case membersSuffix:
			records = append(records, readMemberRecord(path))
		default:
			continue
		}
		paths = append(paths, path)
	}
	search := newLeftoverSearch(stateDir, records...)
	toKill, spared := search.scan()
	for pid, info := range toKill {
		origin := cmp.Or(envValue(pid, envProcessMark), info.name)
		killedNames = append(killedNames, fmt.Sprintf("process %d of %s", pid, origin))
	}
	if len(toKill) > 0 {
		err = search.killAll(func() bool { return false }) // the leftovers are not children of this program
		_, spared = search.scan()
	}
	for _, path := range paths {
		if err := os.Remove(path); err != nil {
			return killedNames, "", fmt.Errorf("removing an old pid file: %w", err)
		}
	}
	if len(paths) > 0 {
		sparedNote = describeSpared(spared)
	}
	return killedNames, sparedNote, err
}

// writePidFile stores the pid and start time (startTicks) of p. Pids are reused, but the two together
// identify the process until the machine reboots.
func writePidFile(dir string, p *Process) error {
	path := filepath.Join(dir, p.Name+".pid")
	if err := atomicfile.Write(path, fmt.Appendf(nil, "%d %d\n", p.PID, p.startTicks)); err != nil {
		return fmt.Errorf("writing pid file: %w", err)
	}
	return nil
}

func readPidFile(path string) (pid int, startTicks uint64, err error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return 0, 0, err
	}
	_, err = fmt.Sscan(string(content), &pid, &startTicks)
	if err == nil && pid <= 1 {
		err = fmt.Errorf("invalid pid %d", pid)
	}
	return pid, startTicks, err
}

// removePidFile removes the pid file of p, unless a newer process of the same name has overwritten it.
func removePidFile(dir string, p *Process) {
	path := filepath.Join(dir, p.Name+".pid")
	if pid, startTicks, err := readPidFile(path); err == nil && pid == p.PID && startTicks == p.startTicks {
		_ = os.Remove(path)
	}
}
