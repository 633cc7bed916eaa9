package process

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/shared/util/sockowner"
)

// adoptOrphans makes this program a subreaper: the new parent of any descendant whose parent exits.
func adoptOrphans() error {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("becoming child subreaper: %w", err)
	}
	return nil
}

// sysProcAttr puts a child in its own process group, and has the kernel kill it when this program exits for
// any reason.
func sysProcAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: unix.SIGKILL}
}

// procFS returns the proc file system, which is opened on first use.
var procFS = sync.OnceValues(procfs.NewDefaultFS)

// openProc returns the /proc entry of a process, or an error if the process does not exist.
func openProc(pid int) (procfs.Proc, error) {
	fs, err := procFS()
	if err != nil {
		return procfs.Proc{}, err
	}
	return fs.Proc(pid)
}

// readProcess returns the process table's entry for pid.
func readProcess(pid int) (procInfo, error) {
	proc, err := openProc(pid)
	if err != nil {
		return procInfo{}, err
	}
	return readStat(proc)
}

// clockTick is the unit of the CPU times in /proc, whatever the kernel's own tick rate is.
const clockTick = 10 * time.Millisecond

// readStat converts /proc/PID/stat to a procInfo.
func readStat(proc procfs.Proc) (procInfo, error) {
	const flagForkNoExec = 0x40 // PF_FORKNOEXEC
	stat, err := proc.Stat()
	if err != nil {
		return procInfo{}, err
	}
	return procInfo{
		pid:        stat.PID,
		parentPID:  stat.PPID,
		groupID:    stat.PGRP,
		sessionID:  cmp.Or(stat.Session, outerSession),
		isBusy:     stat.State == "R" || stat.State == "D",
		name:       stat.Comm,
		startTicks: stat.Starttime,
		isFork:     stat.Flags&flagForkNoExec != 0,
		// State X is dead and Z is zombie. A process whose main thread has exited is shown as Z while its
		// other threads still run.
		isZombie:     stat.State == "X" || (stat.State == "Z" && stat.NumThreads == 1),
		cpuTime:      time.Duration(stat.UTime+stat.STime) * clockTick,
		childCPUTime: time.Duration(stat.CUTime+stat.CSTime) * clockTick,
	}, nil
}

// listProcesses returns all processes that are visible to this user.
func listProcesses() (all []procInfo) {
	fs, err := procFS()
	if err != nil {
		return nil
	}
	procs, err := fs.AllProcs()
	if err != nil {
		return nil
	}
	for _, proc := range procs {
		if info, err := readStat(proc); err == nil {
			all = append(all, info)
		}
	}
	return all
}

// readEnviron returns the environment that a process was started with. It returns nil if the process has exited or
// belongs to another user.
func readEnviron(pid int) []string {
	proc, err := openProc(pid)
	if err != nil {
		return nil
	}
	env, err := proc.Environ()
	if err != nil {
		return nil
	}
	return env
}

// readArgv returns the command line of a process, or nil if it has exited. That of a script begins with its
// interpreter.
func readArgv(pid int) []string {
	proc, err := openProc(pid)
	if err != nil {
		return nil
	}
	argv, _ := proc.CmdLine() // nil after an error
	return argv
}

func writesToTerminal(pid int) bool {
	target, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/1", pid)) // after an error, no terminal is known
	return strings.HasPrefix(target, "/dev/pts/")
}

// writesToRegularFile reports whether the standard output or error of a process is a regular file.
func writesToRegularFile(pid int) bool {
	return slices.ContainsFunc([]int{1, 2}, func(fd int) bool {
		info, err := os.Stat(fmt.Sprintf("/proc/%d/fd/%d", pid, fd))
		return err == nil && info.Mode().IsRegular()
	})
}

// readStandardPipes returns false for a process that is exiting, because the kernel has closed its files.
func readStandardPipes(pid int) (_ standardPipes, isRunning bool) {
	read := func(fd int) string {
		target, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", pid, fd)) // ssh-agent, for one, does not allow it
		if strings.HasPrefix(target, "pipe:") || strings.HasPrefix(target, "socket:") {
			return target
		}
		return ""
	}
	pipes := standardPipes{stdin: read(0), stdout: read(1), stderr: read(2)}
	proc, err := openProc(pid)
	if err != nil {
		return pipes, false
	}
	const flagExiting = 0x4 // PF_EXITING
	stat, err := proc.Stat()
	return pipes, err == nil && stat.Flags&flagExiting == 0
}

// listDescendants returns the pids of p and its descendants. Orphaned descendants have become children of
// this program, and are recognized by the environment variables that they inherited from p. It returns false
// if the kernel does not list children in /proc.
func (p *Process) listDescendants() (pids []int, ok bool) {
	pids = []int{p.PID}
	ourChildren, ok := p.listSelfAndOrphans()
	if !ok {
		return nil, false
	}
	for _, pid := range ourChildren {
		if pid != p.PID && p.isMarkedAsDescendant(pid) {
			pids = append(pids, pid)
		}
	}
	for i := 0; i < len(pids); i++ {
		children, _ := sockowner.ListChildren(pids[i]) // empty if the process has exited
		pids = append(pids, children...)
	}
	return pids, true
}

// listPossibleDescendants lists p and the processes that may descend from it. That is cheaper than listing
// all processes: as the subreaper, this program is an ancestor of every descendant of p, so only its own
// subtree is searched, without the other processes that the Manager started and their descendants.
func (p *Process) listPossibleDescendants() []procInfo {
	pids, ok := p.listSelfAndOrphans()
	if !ok {
		return listProcesses()
	}
	var all []procInfo
	for i := 0; i < len(pids); i++ {
		info, err := readProcess(pids[i])
		if err != nil {
			continue // it has exited
		}
		all = append(all, info)
		children, _ := sockowner.ListChildren(info.pid)
		pids = append(pids, children...)
	}
	return all
}

// listSelfAndOrphans returns the children of this program, without the other processes that the Manager started.
func (p *Process) listSelfAndOrphans() (pids []int, ok bool) {
	pids, ok = sockowner.ListChildren(os.Getpid())
	p.manager.mu.Lock()
	defer p.manager.mu.Unlock()
	return slices.DeleteFunc(pids, func(pid int) bool { return pid != p.PID && p.manager.running[pid] != nil }), ok
}

// bootID returns a value that changes with every boot, or "" if it is unknown.
func bootID() string {
	text, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(text))
}
