package process

import (
	"fmt"
	"os"
	"time"
)

// Usage returns the memory in bytes and the CPU time of a single process.
func Usage(pid int) (memory int64, cpuTime time.Duration, err error) {
	e, err := readProcess(pid)
	if err != nil {
		return 0, 0, err
	}
	memory, err = readPSS(pid)
	return memory, e.cpuTime, err
}

// Usage returns the memory in bytes and the CPU time of p and its descendants. The CPU time includes
// descendants that have exited.
func (p *Process) Usage() (memory int64, cpuTime time.Duration, err error) {
	for _, pid := range p.TreePIDs(false) {
		if e, err := readProcess(pid); err == nil {
			pss, _ := readPSS(pid) // zero if the process has just exited
			memory, cpuTime = memory+pss, cpuTime+e.cpuTime+e.childCPUTime
		}
	}
	if !isAlive(p.PID, p.startTicks) {
		return 0, 0, fmt.Errorf("measuring %s: %w", p.Name, os.ErrProcessDone)
	}
	return memory, cpuTime, nil
}

// readPSS returns the proportional set size of a process in bytes. A page shared by n processes counts 1/n
// for each, so the forked workers of a server do not count its memory again.
func readPSS(pid int) (int64, error) {
	proc, err := openProc(pid)
	if err != nil {
		return 0, err
	}
	rollup, err := proc.ProcSMapsRollup()
	if err != nil {
		return 0, fmt.Errorf("reading the memory of process %d: %w", pid, err)
	}
	return int64(rollup.Pss), nil
}
