package filewatch

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/prometheus/procfs"

	"github.com/slimfaas/slimfaas/shared/util/sockowner"
)

// procFS returns the proc file system, which is opened on first use.
var procFS = sync.OnceValues(procfs.NewDefaultFS)

// maxProcesses is the number of processes at which withDescendants stops looking for more.
const maxProcesses = 200

// ioCounters holds the write counters of /proc/PID/io.
type ioCounters struct {
	bytesWritten uint64 // bytes passed to write, also for sockets and pipes
	bytesDirtied uint64 // bytes of page cache that went from clean to dirty
}

// withDescendants returns pids and their descendants, because a wrapper such as `npm start` writes nothing
// itself.
func withDescendants(pids []int) []int {
	all := slices.Clone(pids)
	for i := 0; i < len(all) && len(all) < maxProcesses; i++ {
		children, _ := sockowner.ListChildren(all[i]) // none if the process has exited
		for _, pid := range children {
			if !slices.Contains(all, pid) {
				all = append(all, pid)
			}
		}
	}
	return all
}

// readIOCounters returns the write counters of the processes that are still running, by pid.
func readIOCounters(pids []int) map[int]ioCounters {
	out := make(map[int]ioCounters, len(pids))
	fs, err := procFS()
	if err != nil {
		return out
	}
	for _, pid := range pids {
		proc, err := fs.Proc(pid)
		if err != nil {
			continue // the process has exited
		}
		if counters, err := proc.IO(); err == nil {
			out[pid] = ioCounters{bytesWritten: counters.WChar, bytesDirtied: counters.WriteBytes}
		}
	}
	return out
}

// parentOf returns the pid of a process's parent, or 0 if it is unknown.
func parentOf(pid int) int {
	proc, err := procfs.NewProc(pid)
	if err != nil {
		return 0
	}
	stat, _ := proc.Stat() // zero if the process has exited
	return stat.PPID
}

// readReapedCounters returns the final counters of all children that a process has reaped, or nil if they are
// unknown. The kernel adds them to the counters of the process, but not to those of its threads.
func readReapedCounters(pid int) *ioCounters {
	for range maxResamples {
		total, found := readIOCounters([]int{pid})[pid]
		threads, err := procfs.AllThreads(pid)
		if !found || err != nil {
			return nil
		}
		reaped := total
		for _, thread := range threads {
			own, _ := thread.IO() // zero if the thread has exited
			reaped.bytesWritten -= own.WChar
			reaped.bytesDirtied -= own.WriteBytes
		}
		if readIOCounters([]int{pid})[pid] == total {
			return &reaped
		}
	}
	return nil
}

// filesOpenForWriting returns the set of paths that the processes have open for writing. It reads
// /proc/PID/fd itself: procfs does not expose the mode of the links, and reading fdinfo for every descriptor
// instead would be too slow for a check that runs on each file event.
func filesOpenForWriting(pids []int) map[string]bool {
	out := map[string]bool{}
	for _, pid := range pids {
		procDir := filepath.Join("/proc", strconv.Itoa(pid))
		files, _ := os.ReadDir(filepath.Join(procDir, "fd")) // empty if the process has exited
		for _, f := range files {
			path, err := os.Readlink(filepath.Join(procDir, "fd", f.Name()))
			if err != nil || !strings.HasPrefix(path, "/") || out[path] {
				continue
			}
			// The link has the owner's write bit (0o200) if the descriptor is open for writing.
			if linkInfo, err := os.Lstat(filepath.Join(procDir, "fd", f.Name())); err == nil && linkInfo.Mode()&0o200 != 0 {
				out[strings.TrimSuffix(path, " (deleted)")] = true // the kernel's suffix for an unlinked file
			}
		}
	}
	return out
}
