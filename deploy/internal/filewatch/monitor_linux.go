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
	// processListAgeOnChange is the maximum age of the list of processes and open files when a change is
	// classified.
	processListAgeOnChange = 2 * time.Millisecond
	// processListAgeOnSample is the maximum age of that list for periodic samples.
	processListAgeOnSample = time.Second
	// writeLag is how long before a file's timestamp the write that changed it may have been counted.
	writeLag = 20 * time.Millisecond
	// maxSamples is how many samples are kept. A busy machine may deliver an event seconds after the change.
	maxSamples = 50
	// maxLogFiles limits the log files whose sizes are sampled.
	maxLogFiles = 100
	// outputDelay gives the supervisor time to copy printed lines from a pipe into its log.
	outputDelay = 3 * time.Millisecond
	// sampleAttempts limits the attempts to get a consistent sample.
	sampleAttempts = 4
)

// writeMonitor infers from /proc whether the application wrote a file.
//
// Linux does not tell an unprivileged watcher which process changed a file. It does count, per process, the bytes
// passed to write and the page-cache bytes dirtied. A change is attributed to the application if those counters grew
// at that moment by more than its logging explains.
type writeMonitor struct {
	processes func() []int
	output    func() []string
	// countsPages is true if the watched file system charges dirtied pages to the writing process.
	countsPages bool

	pids     []int
	open     map[string]bool // files that the processes have open for writing
	listedAt time.Time       // when pids and open were read
	logs     map[string]bool // log files that have changed; an application may reopen its log for each line
	samples  []sample        // the newest last
}

// sample holds the application's counters at one moment.
type sample struct {
	at       time.Time
	counters map[int]ioCounters
	files    map[string]int64 // sizes of the files that it has open or logs to
	output   map[string]int64 // sizes of the files to which the supervisor copies its stdout and stderr
}

func newWriteMonitor(o Options) writeMonitor {
	return writeMonitor{
		processes: o.Processes, output: o.Output, countsPages: countsDirtiedPages(o.Dir), logs: map[string]bool{},
	}
}

func countsDirtiedPages(dir string) bool {
	var fs unix.Statfs_t
	if unix.Statfs(dir, &fs) != nil {
		return false
	}
	switch uint32(fs.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC,
		unix.OVERLAYFS_SUPER_MAGIC:
		return true
	}
	return false // for example tmpfs, ZFS, and directories shared with a virtual machine
}

// trackLog notes a log file, whose growth explains some of the application's writes from now on.
func (w *writeMonitor) trackLog(path string) {
	if len(w.logs) >= maxLogFiles {
		clear(w.logs) // those still in use come back with their next line
	}
	w.logs[path] = true
}

// recordSample takes a sample and appends it to the history.
func (w *writeMonitor) recordSample(now time.Time) {
	w.refreshProcesses(now, processListAgeOnSample)
	w.samples = append(w.samples[max(0, len(w.samples)-maxSamples):], w.settledSample(w.sampleBefore(now), ""))
}

// refreshProcesses reads the processes and their open files, unless that was done within maxAge.
func (w *writeMonitor) refreshProcesses(now time.Time, maxAge time.Duration) {
	if now.Sub(w.listedAt) <= maxAge {
		return
	}
	pids := slices.Clone(w.processes())
	if len(w.samples) > 0 { // a stopping replica is no longer listed, but may still write
		pids = slices.AppendSeq(pids, maps.Keys(w.samples[len(w.samples)-1].counters))
	}
	slices.Sort(pids)
	w.pids = withChildren(slices.Compact(pids))
	w.open, w.listedAt = filesOpenForWriting(w.pids), now
}

// takeSample reads the counters and the file sizes. It tries a few times for a moment at which nothing is written in
// between, so that the two agree.
func (w *writeMonitor) takeSample() sample {
	files := slices.AppendSeq(slices.Collect(maps.Keys(w.open)), maps.Keys(w.logs))
	s := sample{counters: readIOCounters(w.pids)}
	for range sampleAttempts {
		first := s.counters
		s.files = fileSizes(files)
		if w.output != nil {
			s.output = fileSizes(w.output())
		}
		s.counters = readIOCounters(w.pids)
		if maps.Equal(first, s.counters) {
			break
		}
	}
	s.at = time.Now()
	return s
}

// settledSample is like takeSample, but waits briefly if output printed since before may still be on its way
// through the supervisor's pipe.
func (w *writeMonitor) settledSample(before sample, path string) sample {
	s := w.takeSample()
	for range sampleAttempts {
		if a := activityBetween(before, s, path); a.printed == 0 || a.bytes <= a.printed {
			break
		}
		time.Sleep(outputDelay)
		s = w.takeSample()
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

// evidenceFor returns the evidence about the writer of a file that has just changed. inPlace means that the
// change may have touched only pages that were already dirty, which the kernel charges to no process.
func (w *writeMonitor) evidenceFor(path string, now time.Time, inPlace bool) evidence {
	w.refreshProcesses(now, processListAgeOnChange)
	if w.open[path] {
		return evidence{known: true, openForWriting: true}
	}
	var stat syscall.Stat_t
	if syscall.Lstat(path, &stat) != nil { // deleting leaves no trace in the counters, so any activity counts
		return evidence{known: true, wrote: activityBetween(w.sampleBefore(now), w.takeSample(), path).isActive()}
	}
	if stat.Size == 0 && len(w.pids) > 0 {
		// Opening a file truncates it before /proc shows anything, and can take long. If the user is the
		// writer, the write itself causes another event.
		return evidence{known: true, wrote: true}
	}
	changed := time.Unix(stat.Ctim.Unix())
	if modified := time.Unix(stat.Mtim.Unix()); modified.Before(changed) && changed.Sub(modified) < time.Second {
		changed = modified // it was written under another name, and then renamed
	}
	before := w.sampleBefore(changed)
	a := activityBetween(before, w.settledSample(before, path), path)
	mustDirtyPages := w.countsPages && !inPlace
	return evidence{known: true, wrote: a.exited || a.bytes > a.printed && (a.pages > 0 || !mustDirtyPages)}
}

// sampleBefore returns the last sample that was certainly taken before a change.
func (w *writeMonitor) sampleBefore(changed time.Time) sample {
	var before sample
	for i, s := range w.samples {
		if i == 0 || changed.Sub(s.at) >= writeLag {
			before = s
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

func (a activity) isActive() bool { return a.exited || a.bytes > 0 }

// activityBetween compares two samples, to classify a change of the file at path. A process that appears only
// in the second sample wrote all of its bytes in between.
func activityBetween(before, after sample, path string) activity {
	var a activity
	for pid := range before.counters {
		if _, running := after.counters[pid]; !running {
			a.exited = true
		}
	}
	for pid, now := range after.counters {
		a.bytes += int64(now.written - before.counters[pid].written)
		a.pages += int64(now.dirtied - before.counters[pid].dirtied)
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
