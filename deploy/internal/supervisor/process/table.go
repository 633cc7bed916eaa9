package process

import (
	"maps"
	"os"
	"slices"
	"strings"
	"time"
)

// procInfo is an entry of the kernel's process table.
type procInfo struct {
	pid, parent, group int
	name               string // of the executable, possibly truncated
	start              uint64 // start time; distinguishes processes that had the same pid
	zombie             bool   // exited, but not yet reaped

	// The CPU time of the process, and that of the children it has reaped. Both are set only on Linux.
	cpuTime, childCPUTime time.Duration
}

// isAlive reports whether the process with the given pid and start time is still running.
func isAlive(pid int, start uint64) bool {
	e, err := readProcess(pid)
	return err == nil && e.start == start && !e.zombie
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

// markedPIDs returns the running processes that are marked with the state directory, except this one.
func markedPIDs(state string) (found []int) {
	for _, e := range listProcesses() {
		if !e.zombie && e.pid != os.Getpid() && envValue(e.pid, envStateDir) == state {
			found = append(found, e.pid)
		}
	}
	return found
}

// TreePIDs returns the pids of p and all of its descendants. Descendants are found through their parents, and
// orphans by their mark.
//
// If scanAll is set, it reads the environment of every process on the machine. That also finds marked
// processes below an unrelated parent, such as a system service that started them on behalf of p.
func (p *Process) TreePIDs(scanAll bool) []int {
	if !scanAll {
		if pids, ok := p.listDescendants(); ok {
			return pids
		}
	}
	pids := withDescendants(listProcesses(), func(e procInfo) bool { return e.group == p.PID || p.hasMarked(e.pid) })
	pids[p.PID] = procInfo{}
	return slices.Sorted(maps.Keys(pids))
}

// withDescendants returns, by pid, the live processes that match and their live descendants.
func withDescendants(all []procInfo, match func(procInfo) bool) map[int]procInfo {
	found := map[int]procInfo{}
	for _, e := range all {
		if !e.zombie && match(e) {
			found[e.pid] = e
		}
	}
	for grown := true; grown; {
		grown = false
		for _, e := range all {
			_, known := found[e.pid]
			_, parentKnown := found[e.parent]
			if !known && !e.zombie && parentKnown {
				found[e.pid], grown = e, true
			}
		}
	}
	return found
}

// hasMarked reports whether the process pid carries the mark of p.
func (p *Process) hasMarked(pid int) bool {
	return envValue(pid, envProcessMark) == p.mark && envValue(pid, envStateDir) == p.host.opts.StateDir
}

// Origin returns the state directory and the Spec.Name from the mark of a process. Both are empty if no
// supervisor started the process or one of its ancestors.
func Origin(pid int) (state, name string) {
	name, _, _ = strings.Cut(envValue(pid, envProcessMark), "#")
	return envValue(pid, envStateDir), name
}
