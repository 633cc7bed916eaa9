package process

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"syscall"

	"golang.org/x/sys/unix"
)

// adoptOrphans: this kernel gives orphans to the first process. They are found by their mark.
func adoptOrphans() error { return nil }

// ownGroup starts a process in a group of its own. This kernel has no parent-death signal: what a killed supervisor leaves runs on until the
// next start.
func ownGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// zombie is SZOMB of sys/proc.h.
const zombie = 5

func look(pid int) (entry, error) {
	k, err := unix.SysctlKinfoProc("kern.proc.pid", pid)
	if err != nil {
		return entry{}, fmt.Errorf("looking at process %d: %w", pid, err)
	}
	return of(k), nil
}

func of(k *unix.KinfoProc) entry {
	began := k.Proc.P_starttime
	return entry{
		pid: int(k.Proc.P_pid), parent: int(k.Eproc.Ppid), group: int(k.Eproc.Pgid), name: unix.ByteSliceToString(k.Proc.P_comm[:]),
		start: uint64(began.Sec)*1_000_000 + uint64(began.Usec), dead: k.Proc.P_stat == zombie,
	}
}

func list() (all []entry) {
	processes, err := unix.SysctlKinfoProcSlice("kern.proc.all")
	if err != nil {
		return nil
	}
	for i := range processes {
		all = append(all, of(&processes[i]))
	}
	return all
}

// environment is that with which a process was started. The kernel gives the number of arguments, the program's path, zero bytes, the arguments
// and the environment, each with a zero byte behind it.
func environment(pid int) []byte {
	content, err := unix.SysctlRaw("kern.procargs2", pid)
	if err != nil || len(content) < 4 {
		return nil // gone, or not ours to see
	}
	arguments := binary.NativeEndian.Uint32(content)
	_, rest, _ := bytes.Cut(content[4:], []byte{0})
	rest = bytes.TrimLeft(rest, "\x00")
	for range arguments {
		_, rest, _ = bytes.Cut(rest, []byte{0})
	}
	return rest
}

// descendants: the list of all processes is one call here, and tells them.
func (p *Process) descendants() ([]int, bool) { return nil, false }

// candidates lists the processes that may belong to p. Orphans go to launchd, so that is all of them.
func (p *Process) candidates() []entry { return list() }
