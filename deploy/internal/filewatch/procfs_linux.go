package filewatch

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// maxProcesses limits the processes of one application that are inspected.
const maxProcesses = 200

// amount holds the write counters of /proc/PID/io.
type amount struct {
	calls uint64 // bytes passed to write, also for sockets and pipes
	disks uint64 // bytes of page cache that went from clean to dirty
}

// withChildren adds the processes that others have started: `npm start` writes nothing itself.
func withChildren(pids []int) []int {
	all := slices.Clone(pids)
	for i := 0; i < len(all) && len(all) < maxProcesses; i++ {
		threads, _ := filepath.Glob(filepath.Join("/proc", strconv.Itoa(all[i]), "task", "*", "children"))
		for _, thread := range threads {
			children, _ := os.ReadFile(thread) // none: it has ended
			for _, word := range strings.Fields(string(children)) {
				if pid, err := strconv.Atoi(word); err == nil && !slices.Contains(all, pid) {
					all = append(all, pid)
				}
			}
		}
	}
	return all
}

// written is what each process has written until now.
func written(pids []int) map[int]amount {
	out := make(map[int]amount, len(pids))
	for _, pid := range pids {
		content, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "io"))
		if err == nil { // else it has ended
			out[pid] = amount{calls: counter(content, "wchar: "), disks: counter(content, "\nwrite_bytes: ")}
		}
	}
	return out
}

func counter(content []byte, name string) uint64 {
	_, rest, _ := bytes.Cut(content, []byte(name))
	number, _, _ := bytes.Cut(rest, []byte("\n"))
	value, _ := strconv.ParseUint(string(number), 10, 64) // the kernel writes digits
	return value
}

// openForWriting are the files that processes have open so.
func openForWriting(pids []int) map[string]bool {
	out := map[string]bool{}
	for _, pid := range pids {
		process := filepath.Join("/proc", strconv.Itoa(pid))
		files, _ := os.ReadDir(filepath.Join(process, "fd")) // none: it has ended
		for _, f := range files {
			path, err := os.Readlink(filepath.Join(process, "fd", f.Name()))
			if err != nil || !strings.HasPrefix(path, "/") || out[path] {
				continue
			}
			if mode, err := os.Lstat(filepath.Join(process, "fd", f.Name())); err == nil && mode.Mode()&0o200 != 0 {
				out[strings.TrimSuffix(path, " (deleted)")] = true // the link's own mode says how the file is open
			}
		}
	}
	return out
}
