package filewatch

import (
	"maps"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// fresh is how long the list of open files serves for further changes.
	fresh = 2 * time.Millisecond
	// members is how long the list of processes serves for looks that no change has asked for.
	members = time.Second
	// late is how long before the change of a file a write may belong to it.
	late = 20 * time.Millisecond
	// maxLooks are remembered, because a busy machine tells of a change seconds later.
	maxLooks = 50
	// maxLogFiles limits the log files whose sizes are sampled.
	maxLogFiles = 100
	// outputDelay gives the supervisor time to copy printed lines from a pipe into its log.
	outputDelay = 3 * time.Millisecond
	// sampleAttempts limits the attempts to get a consistent sample.
	sampleAttempts = 4
)

// witness infers from /proc whether the application wrote a file.
//
// Linux does not tell an unprivileged watcher which process changed a file. It does count, per process, the bytes
// passed to write and the page-cache bytes dirtied. A change is attributed to the application if those counters grew
// at that moment by more than its logging explains.
type witness struct {
	group  func() []int
	output func() []string
	// countsPages is true if the watched file system charges dirtied pages to the writing process.
	countsPages bool

	pids   []int
	open   map[string]bool // files that the processes have open for writing
	listed time.Time       // when pids and open were read
	logs   map[string]bool // log files that have changed; an application may reopen its log for each line
	looks  []sample        // the newest last
}

// sample holds the application's counters at one moment.
type sample struct {
	at     time.Time
	of     map[int]amount
	files  map[string]int64 // sizes of the files that it has open or logs to
	output map[string]int64 // sizes of the files to which the supervisor copies its stdout and stderr
}

func newWitness(o Options) witness {
	return witness{group: o.Processes, output: o.Output, countsPages: countsDirtiedPages(o.Dir), logs: map[string]bool{}}
}

func countsDirtiedPages(dir string) bool {
	var fs unix.Statfs_t
	if unix.Statfs(dir, &fs) != nil {
		return false
	}
	switch uint32(fs.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, unix.OVERLAYFS_SUPER_MAGIC:
		return true
	}
	return false // for example tmpfs, ZFS, and folders shared with a virtual machine
}

// sawLog notes a log file, whose growth explains some of the application's writes from now on.
func (w *witness) sawLog(path string) {
	if len(w.logs) >= maxLogFiles {
		clear(w.logs) // those still in use come back with their next line
	}
	w.logs[path] = true
}

// look records a sample.
func (w *witness) look(now time.Time) {
	w.list(now, members)
	w.looks = append(w.looks[max(0, len(w.looks)-maxLooks):], w.settledSample(w.before(now), ""))
}

// list reads the processes and their open files, unless that was done within maxAge.
func (w *witness) list(now time.Time, maxAge time.Duration) {
	if now.Sub(w.listed) <= maxAge {
		return
	}
	pids := slices.Clone(w.group())
	if len(w.looks) > 0 { // a replica that is being stopped has left the group, and may still write
		pids = slices.AppendSeq(pids, maps.Keys(w.looks[len(w.looks)-1].of))
	}
	slices.Sort(pids)
	w.pids = withChildren(slices.Compact(pids))
	w.open, w.listed = openForWriting(w.pids), now
}

// sample reads the counters and the file sizes. It tries a few times for a moment at which nothing is written in
// between, so that the two agree.
func (w *witness) sample() sample {
	files := slices.AppendSeq(slices.Collect(maps.Keys(w.open)), maps.Keys(w.logs))
	s := sample{of: written(w.pids)}
	for range sampleAttempts {
		first := s.of
		s.files = fileSizes(files)
		if w.output != nil {
			s.output = fileSizes(w.output())
		}
		s.of = written(w.pids)
		if maps.Equal(first, s.of) {
			break
		}
	}
	s.at = time.Now()
	return s
}

// settledSample is like sample, but waits briefly while output that was printed since before may still be on its way
// through the supervisor's pipe.
func (w *witness) settledSample(before sample, path string) sample {
	s := w.sample()
	for range sampleAttempts {
		if a := between(before, s, path); a.printed == 0 || a.bytes <= a.printed {
			break
		}
		time.Sleep(outputDelay)
		s = w.sample()
	}
	return s
}

func fileSizes(paths []string) map[string]int64 {
	sizes := make(map[string]int64, len(paths))
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
			sizes[path] = info.Size()
		}
	}
	return sizes
}

// of returns the evidence about the writer of a file that has just changed.
// inPlace says that the change may have touched only pages that were dirty already, which nobody is charged for.
func (w *witness) of(path string, now time.Time, inPlace bool) evidence {
	w.list(now, fresh)
	if w.open[path] {
		return evidence{known: true, holds: true}
	}
	var stat syscall.Stat_t
	if syscall.Lstat(path, &stat) != nil { // deleting leaves no trace in the counters, so any activity counts
		return evidence{known: true, wrote: between(w.before(now), w.sample(), path).active()}
	}
	if stat.Size == 0 && len(w.pids) > 0 {
		// Opening a file empties it before /proc shows anything, and can take long. A person's write makes another event.
		return evidence{known: true, wrote: true}
	}
	changed := time.Unix(stat.Ctim.Unix())
	if modified := time.Unix(stat.Mtim.Unix()); modified.Before(changed) && changed.Sub(modified) < time.Second {
		changed = modified // it was written under another name, and then renamed
	}
	before := w.before(changed)
	a := between(before, w.settledSample(before, path), path)
	mustDirtyPages := w.countsPages && !inPlace
	return evidence{known: true, wrote: a.exited || a.bytes > a.printed && (a.pages > 0 || !mustDirtyPages)}
}

// before returns the last sample that was certainly taken before a change.
func (w *witness) before(changed time.Time) sample {
	var before sample
	for i, look := range w.looks {
		if i == 0 || changed.Sub(look.at) >= late {
			before = look
		}
	}
	return before
}

// activity is what the application did between two samples.
type activity struct {
	exited  bool  // a process exited, and its last writes can no longer be read
	bytes   int64 // written to any descriptor, minus the growth of its other files
	pages   int64 // bytes of page cache dirtied, minus the pages added to its other files
	printed int64 // bytes of stdout and stderr, which are part of bytes
}

func (a activity) active() bool { return a.exited || a.bytes > 0 }

// between compares two samples, for the file at path. A process that only the second sample has wrote all of its
// bytes in between.
func between(before, after sample, path string) activity {
	var a activity
	for pid := range before.of {
		if _, running := after.of[pid]; !running {
			a.exited = true
		}
	}
	for pid, now := range after.of {
		a.bytes += int64(now.calls - before.of[pid].calls)
		a.pages += int64(now.disks - before.of[pid].disks)
	}
	page := int64(os.Getpagesize())
	roundUp := func(size int64) int64 { return (size + page - 1) / page * page }
	for file, size := range after.files {
		if old, known := before.files[file]; known && size > old && file != path {
			a.bytes -= size - old
			a.pages -= roundUp(size) - roundUp(old)
		}
	}
	for file, size := range after.output {
		if old, known := before.output[file]; known && size > old {
			a.printed += size - old
		}
	}
	return a
}
