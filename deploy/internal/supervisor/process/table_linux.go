package process

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// adoptOrphans makes this program the parent of all its descendants that lose theirs.
func adoptOrphans() error {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("becoming child subreaper: %w", err)
	}
	return nil
}

// ownGroup starts a process in a group of its own. It is killed when this program ends, however that ends.
func ownGroup() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: unix.SIGKILL}
}

// look reads /proc/<pid>/stat.
func look(pid int) (entry, error) {
	content, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "stat"))
	if err != nil {
		return entry{}, err
	}
	// The second field is the command in parentheses and may hold anything, also parentheses.
	at := bytes.LastIndexByte(content, ')')
	fields := strings.Fields(string(content[at+1:]))
	if at < 0 || len(fields) < 20 {
		return entry{}, fmt.Errorf("reading stat of process %d: unknown format", pid)
	}
	e := entry{pid: pid, name: string(content[bytes.IndexByte(content, '(')+1 : at])}
	// A process whose main thread has exited is shown as a zombie while its other threads still run.
	e.dead = fields[0] == "X" || fields[0] == "Z" && fields[17] == "1"
	e.parent, _ = strconv.Atoi(fields[1])
	e.group, _ = strconv.Atoi(fields[2])
	e.worked, e.inherited = ticks(fields[11])+ticks(fields[12]), ticks(fields[13])+ticks(fields[14])
	e.start, err = strconv.ParseUint(fields[19], 10, 64) // clock ticks since boot
	return e, err
}

// ticks reads a time of /proc, which counts hundredths of a second however fast the kernel's own clock ticks.
func ticks(field string) time.Duration {
	n, _ := strconv.ParseInt(field, 10, 64)
	return time.Duration(n) * 10 * time.Millisecond
}

func list() (all []entry) {
	folder, err := os.Open("/proc")
	if err != nil {
		return nil
	}
	defer folder.Close()
	names, _ := folder.Readdirnames(-1) //nolint:errcheck // what it has read is of use
	for _, name := range names {
		if pid, err := strconv.Atoi(name); err == nil {
			if e, err := look(pid); err == nil {
				all = append(all, e)
			}
		}
	}
	return all
}

// environment is that with which a process was started: lines that end with a zero byte.
func environment(pid int) []byte {
	content, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "environ"))
	if err != nil {
		return nil // gone, or not ours to see
	}
	return content
}

// descendants are the process, its children and theirs, and so on. Orphans among them are children of this program, with the mark of the process.
// False: this kernel does not list children.
func (p *Process) descendants() (all []int, ok bool) {
	all = []int{p.PID}
	own, ok := children(os.Getpid())
	if !ok {
		return nil, false
	}
	for _, pid := range own {
		if pid != p.PID && p.marks(pid) {
			all = append(all, pid)
		}
	}
	for i := 0; i < len(all); i++ {
		more, _ := children(all[i]) // one that has ended has none
		all = append(all, more...)
	}
	return all, true
}

// candidates lists the processes that may belong to p. That is cheaper than listing all processes: as the subreaper,
// this program is an ancestor of each of them, and the other processes that it started can be skipped.
func (p *Process) candidates() []entry {
	pids, ok := children(os.Getpid())
	if !ok {
		return list()
	}
	p.host.mu.Lock()
	pids = slices.DeleteFunc(pids, func(pid int) bool { return pid != p.PID && p.host.running[pid] != nil })
	p.host.mu.Unlock()
	var all []entry
	for i := 0; i < len(pids); i++ {
		e, err := look(pids[i])
		if err != nil {
			continue // it has exited
		}
		all = append(all, e)
		more, _ := children(e.pid)
		pids = append(pids, more...)
	}
	return all
}

func children(pid int) (all []int, ok bool) {
	lists, err := filepath.Glob(filepath.Join("/proc", strconv.Itoa(pid), "task", "*", "children"))
	if err != nil {
		return nil, false
	}
	for _, file := range lists {
		content, err := os.ReadFile(file)
		if err != nil {
			continue // a thread that has ended
		}
		for _, word := range strings.Fields(string(content)) {
			if child, err := strconv.Atoi(word); err == nil {
				all = append(all, child)
			}
		}
	}
	return all, len(lists) > 0
}
