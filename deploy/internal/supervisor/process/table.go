package process

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// procInfo is an entry of the kernel's process table.
type procInfo struct {
	pid, parentPID, groupID int
	sessionID               int
	name                    string // name of the executable, possibly truncated
	// startTicks is the start time: clock ticks since boot on Linux, and microseconds since the Unix epoch on
	// macOS. It serves only to distinguish processes that had the same pid.
	startTicks uint64
	isZombie   bool // exited, but not yet reaped
	isBusy     bool // running, or waiting for a CPU or the disk
	isFork     bool // has not executed another program since its parent forked it

	// The CPU time of the process, and that of the children it has reaped. Both are set only on Linux.
	cpuTime, childCPUTime time.Duration
}

// isAlive reports whether the process with the given pid and start time is still running.
func isAlive(pid int, startTicks uint64) bool {
	info, err := readProcess(pid)
	return err == nil && info.startTicks == startTicks && !info.isZombie
}

// envValue returns a variable of the environment that a process was started with, or "" if it is not set.
func envValue(pid int, name string) string {
	for _, line := range readEnviron(pid) {
		if value, ok := strings.CutPrefix(line, name+"="); ok {
			return value
		}
	}
	return ""
}

// TreePIDs returns the pids of p and all of its descendants. Descendants are found through their parents, and
// orphans by their mark.
//
// If scanAll is set, it reads the environment of every process on the machine. That also finds marked
// processes below an unrelated parent, such as a system service that started them on behalf of p.
func (p *Process) TreePIDs(scanAll bool) []int {
	if !scanAll {
		// ok is false if the system cannot list the children of a process.
		if pids, ok := p.listDescendants(); ok {
			return pids
		}
	}
	pids := withDescendants(listProcesses(), func(info procInfo) bool {
		return info.groupID == p.PID || p.isMarkedAsDescendant(info.pid)
	})
	// Always include p itself. Only the keys are used.
	pids[p.PID] = procInfo{}
	return slices.Sorted(maps.Keys(pids))
}

// withDescendants returns, by pid, the live processes that match and their live descendants.
func withDescendants(all []procInfo, match func(procInfo) bool) map[int]procInfo {
	found := map[int]procInfo{}
	for _, info := range all {
		if !info.isZombie && match(info) {
			found[info.pid] = info
		}
	}
	for foundMore := true; foundMore; {
		foundMore = false
		for _, info := range all {
			_, known := found[info.pid]
			_, parentKnown := found[info.parentPID]
			if !known && !info.isZombie && parentKnown {
				found[info.pid] = info
				foundMore = true
			}
		}
	}
	return found
}

// isMarkedAsDescendant reports whether the process pid carries the mark of p.
func (p *Process) isMarkedAsDescendant(pid int) bool {
	return envValue(pid, envProcessMark) == p.mark && envValue(pid, envStateDir) == p.manager.opts.StateDir
}

// ReadMark returns the state directory and the Spec.Name from the mark of a process. Both are empty if no
// supervisor started the process or one of its ancestors.
func ReadMark(pid int) (stateDir, name string) {
	name, _, _ = strings.Cut(envValue(pid, envProcessMark), "#")
	return envValue(pid, envStateDir), name
}

// SeesLiveMark reports whether the process pid belongs to a running command of p's supervisor, or to another
// supervisor. A mark alone does not show that: a spared daemon keeps it, and passes it to all that it starts later.
func (p *Process) SeesLiveMark(pid int) bool {
	mark := envValue(pid, envProcessMark)
	if envValue(pid, envStateDir) != p.manager.opts.StateDir {
		return mark != ""
	}
	p.manager.mu.Lock()
	defer p.manager.mu.Unlock()
	return p.manager.liveMarks[mark] != nil
}
