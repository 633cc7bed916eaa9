package process

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// adoptOrphans does nothing, because macOS reparents orphans to launchd. Orphans are found by the environment
// variables that they inherited instead.
func adoptOrphans() error { return nil }

// sysProcAttr puts a child in its own process group. macOS has no parent-death signal, so the children of a
// killed supervisor keep running until the next supervisor starts and kills them.
func sysProcAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// SRUN, SZOMB and P_EXEC of sys/proc.h.
const (
	statusRunnable = 2
	statusZombie   = 5
	flagExec       = 0x4000
)

func readProcess(pid int) (procInfo, error) {
	k, err := unix.SysctlKinfoProc("kern.proc.pid", pid)
	if err != nil {
		return procInfo{}, fmt.Errorf("reading process %d: %w", pid, err)
	}
	return procInfoOf(k), nil
}

// procInfoOf converts an entry of the kernel's process table. startTicks, the start time that tells apart
// processes with the same pid, is in clock ticks on Linux but holds microseconds since the Unix epoch here.
func procInfoOf(k *unix.KinfoProc) procInfo {
	startTime := k.Proc.P_starttime
	sessionID, _ := unix.Getsid(int(k.Proc.P_pid)) // it fails if the process has exited
	return procInfo{
		pid:        int(k.Proc.P_pid),
		parentPID:  int(k.Eproc.Ppid),
		groupID:    int(k.Eproc.Pgid),
		sessionID:  sessionID,
		isBusy:     k.Proc.P_stat == statusRunnable,
		isFork:     k.Proc.P_flag&flagExec == 0,
		name:       unix.ByteSliceToString(k.Proc.P_comm[:]),
		startTicks: uint64(startTime.Sec)*1_000_000 + uint64(startTime.Usec),
		isZombie:   k.Proc.P_stat == statusZombie,
	}
}

func listProcesses() (all []procInfo) {
	processes, err := unix.SysctlKinfoProcSlice("kern.proc.all")
	if err != nil {
		return nil
	}
	for i := range processes {
		all = append(all, procInfoOf(&processes[i]))
	}
	return all
}

// readEnviron returns the environment that a process was started with.
func readEnviron(pid int) []string {
	_, environ := readArgvAndEnviron(pid)
	return environ
}

// readArgv returns the command line of a process. That of a script begins with its interpreter.
func readArgv(pid int) []string {
	argv, _ := readArgvAndEnviron(pid)
	return argv
}

// readArgvAndEnviron parses a sysctl that returns the argument count, the executable's path, NUL padding, and then the
// NUL-terminated arguments and variables.
func readArgvAndEnviron(pid int) (argv, environ []string) {
	content, err := unix.SysctlRaw("kern.procargs2", pid)
	if err != nil || len(content) < 4 {
		return nil, nil // the process has exited, or belongs to another user
	}
	argCount := binary.NativeEndian.Uint32(content)
	_, rest, _ := bytes.Cut(content[4:], []byte{0})
	rest = bytes.TrimLeft(rest, "\x00")
	words := strings.Split(string(rest), "\x00")
	n := min(int(argCount), len(words))
	return words[:n], words[n:]
}

// writesToTerminal cannot tell, for the same reason as readStandardPipes.
func writesToTerminal(int) bool { return false }

// writesToRegularFile finds no file, for the same reason as readStandardPipes.
func writesToRegularFile(int) bool { return false }

// readStandardPipes finds no pipe, because sysctl does not list the files of a process.
func readStandardPipes(pid int) (_ standardPipes, isRunning bool) {
	_, err := unix.Getsid(pid)
	return standardPipes{}, err == nil
}

// listDescendants returns false to say that macOS cannot list the descendants of one process. The caller then
// searches the whole process table, which takes only one system call here.
func (p *Process) listDescendants() ([]int, bool) { return nil, false }

// listPossibleDescendants lists the processes that may belong to p. Orphans go to launchd, so that is all of them.
func (p *Process) listPossibleDescendants() []procInfo { return listProcesses() }

// bootID returns a constant, because start times are absolute here and do not repeat after a reboot.
func bootID() string { return "any" }
