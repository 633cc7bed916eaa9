package filewatch

import (
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

const (
	// sampleInterval is how often the application's write counters are read.
	sampleInterval = 100 * time.Millisecond
	// restartWindow is how long the application is considered to be restarting after a change has triggered a
	// restart. If the same file changes again in that time, the restart itself may have written it.
	restartWindow = 10 * time.Second
	// startupWriteThreshold is how many consecutive restarts must change a file before the classifier concludes
	// that the application writes it at every start.
	startupWriteThreshold = 2
	// writebackDelay exceeds the time for which the kernel leaves a written page dirty, which is 30 s by default.
	writebackDelay = time.Minute
)

// writerEvidence is what the operating system reveals about the writer of a file.
type writerEvidence struct {
	canDetectWrites    bool // if false, a false appWroteJustBefore means unknown
	openForWriting     bool // a process of the application has the file open for writing
	appWroteJustBefore bool // the application wrote something just before the change
	processExited      bool // a process of the application exited just before the change
}

// classifier decides whether a file was changed by the user, which should restart the application that runs
// from the watched directory, or by that application itself, which should not.
//
// File names are relative to dir. The maps that accumulate files hold at most maxPendingChanges entries each.
type classifier struct {
	dir     string
	monitor writeMonitor
	// retriggerCounts has an entry for each file that triggered the last restart. It counts how many times in
	// a row the file has triggered another restart within restartWindow of the previous one, so it is 0 after
	// the first restart.
	retriggerCounts     map[string]int
	lastRestartAt       time.Time              // when a change last triggered a restart
	writtenAtEveryStart map[string]bool        // files that change at every start
	writtenByApp        map[string]bool        // files whose last change came from the application
	fingerprints        map[string]fingerprint // size and checksum of the end of recently changed files
}

func newClassifier(o Options) *classifier {
	return &classifier{
		dir:                 o.Dir,
		monitor:             newWriteMonitor(o),
		writtenAtEveryStart: map[string]bool{},
		writtenByApp:        map[string]bool{},
		fingerprints:        map[string]fingerprint{},
	}
}

// sampleWrites records the application's write counters, as a baseline for later changes.
func (c *classifier) sampleWrites() { c.monitor.recordWriteCounters(time.Now()) }

// recordRestartTrigger notes the files whose change is about to restart the application.
func (c *classifier) recordRestartTrigger(names []string, now time.Time) {
	restartCounts := make(map[string]int, len(names))
	for _, name := range names {
		restartCounts[name] = 0
		if restartCount, triggeredLastRestart := c.retriggerCounts[name]; triggeredLastRestart &&
			now.Sub(c.lastRestartAt) < restartWindow {
			restartCounts[name] = restartCount + 1
		}
	}
	c.retriggerCounts = restartCounts
	c.lastRestartAt = now
}

// rememberFingerprint records a checksum of the end of a recently modified file that is not source code. The
// kernel counts a write only when it dirties a clean page (see ioCounters), so an append to a page that is
// still dirty goes uncounted. The checksum lets classifyAndRecordChange recognize an append, and tell the
// monitor not to rule out the application just because that count is unchanged.
func (c *classifier) rememberFingerprint(name string, info fs.FileInfo) {
	if !info.Mode().IsRegular() || time.Since(info.ModTime()) > writebackDelay ||
		sourceFilePattern.MatchString(info.Name()) {
		return
	}
	if len(c.fingerprints) >= maxPendingChanges {
		clear(c.fingerprints)
	}
	c.fingerprints[name] = takeFingerprint(filepath.Join(c.dir, name), info.Size())
}

// classifyAndRecordChange reports whether the application made the change that was just seen in a file. It
// also records what it learns about the file, which affects later results, so call it once per change.
func (c *classifier) classifyAndRecordChange(name string, now time.Time) bool {
	// Logs, databases and compiler output are always attributed to the application.
	if generatedFilePattern.MatchString(name) {
		return true
	}
	if c.retriggerCounts[name] >= startupWriteThreshold && now.Sub(c.lastRestartAt) < restartWindow &&
		len(c.writtenAtEveryStart) < maxPendingChanges {
		c.writtenAtEveryStart[name] = true
	}
	path := filepath.Join(c.dir, name)
	info, err := os.Lstat(path)
	if err != nil {
		// The file is gone, so whether its pages were dirty (the false argument) does not matter.
		return c.writtenByApp[name] ||
			evidencePointsToApp(filepath.Base(name), c.monitor.evidenceFor(path, now, false), c.writtenAtEveryStart[name])
	}
	// A write to a page that is still dirty does not show in the kernel's count of dirtied bytes.
	mayBeInDirtyPages := c.writtenByApp[name] ||
		(info.Mode().IsRegular() && c.fingerprints[name].wasAppendedTo(path, info.Size()))
	byApp := evidencePointsToApp(filepath.Base(name), c.monitor.evidenceFor(path, now, mayBeInDirtyPages),
		c.writtenAtEveryStart[name])
	if info.Size() > 0 { // an empty file was probably just truncated, and its writer is not known yet
		c.rememberFingerprint(name, info)
		if len(c.writtenByApp) >= maxPendingChanges {
			clear(c.writtenByApp)
		}
		c.writtenByApp[name] = byApp
	}
	return byApp
}

// evidencePointsToApp reports whether the evidence points to the application as the writer of the named file.
// writtenAtEveryStart tells whether the file is known to change whenever the application starts.
func evidencePointsToApp(name string, e writerEvidence, writtenAtEveryStart bool) bool {
	switch {
	case e.openForWriting:
		return true
	case e.processExited && writtenAtEveryStart: // no counter shows a file that is only renamed at every exit
		return true
	case sourceFilePattern.MatchString(name):
		// A recent write by the application is not enough evidence for a source file: the user may have saved
		// it while the application was writing another file.
		return e.appWroteJustBefore && writtenAtEveryStart
	case e.canDetectWrites:
		return e.appWroteJustBefore
	}
	return writtenAtEveryStart
}
