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
	// restartWindow is how long after a reported change the application is considered to be restarting. If
	// the same file changes again in that time, the restart itself may have written it.
	restartWindow = 10 * time.Second
	// restartsToLearn is how many consecutive restarts must change a file before the classifier concludes
	// that the application writes it at every start.
	restartsToLearn = 2
	// writebackDelay exceeds the time for which the kernel leaves a written page dirty, which is 30 s by default.
	writebackDelay = time.Minute
)

// evidence is what the operating system reveals about the writer of a file.
type evidence struct {
	isAvailable        bool // false if the system provides no evidence
	openForWriting     bool // a process of the application has the file open for writing
	appWroteJustBefore bool // the application wrote something just before the change
}

// classifier decides whether the application or the user changed a file.
type classifier struct {
	dir                 string
	monitor             writeMonitor
	consecutiveRestarts map[string]int         // for each file of the last report, how many restarts in a row changed it
	lastReportedAt      time.Time              // time of the last report
	writtenAtStart      map[string]bool        // files that change at every start
	writtenByApp        map[string]bool        // files whose last change came from the application
	fingerprints        map[string]fingerprint // of files that changed recently
}

func newClassifier(o Options) *classifier {
	return &classifier{
		dir: o.Dir, monitor: newWriteMonitor(o),
		writtenAtStart: map[string]bool{}, writtenByApp: map[string]bool{}, fingerprints: map[string]fingerprint{},
	}
}

// sampleWrites records the application's write counters, as a baseline for later changes.
func (c *classifier) sampleWrites() { c.monitor.recordSample(time.Now()) }

// recordReported notes the files whose change is about to restart the application.
func (c *classifier) recordReported(names []string, now time.Time) {
	streaks := make(map[string]int, len(names))
	for _, name := range names {
		streaks[name] = 0
		if restartCount, wasReported := c.consecutiveRestarts[name]; wasReported &&
			now.Sub(c.lastReportedAt) < restartWindow {
			streaks[name] = restartCount + 1
		}
	}
	c.consecutiveRestarts, c.lastReportedAt = streaks, now
}

// rememberFingerprint takes the fingerprint of a recently modified data file. An append to a page that is
// still dirty is missing from the kernel's counters, so isAppWrite must be able to recognize appends.
func (c *classifier) rememberFingerprint(name string, info fs.FileInfo) {
	if !info.Mode().IsRegular() || time.Since(info.ModTime()) > writebackDelay || sourceFiles.MatchString(info.Name()) {
		return
	}
	if len(c.fingerprints) >= maxPendingChanges {
		clear(c.fingerprints)
	}
	c.fingerprints[name] = takeFingerprint(filepath.Join(c.dir, name), info.Size())
}

// isAppWrite reports whether the application made the change that was just seen in a file.
func (c *classifier) isAppWrite(name string, now time.Time) bool {
	if generatedFiles.MatchString(name) {
		return true
	}
	if c.consecutiveRestarts[name] >= restartsToLearn && now.Sub(c.lastReportedAt) < restartWindow &&
		len(c.writtenAtStart) < maxPendingChanges {
		c.writtenAtStart[name] = true
	}
	path := filepath.Join(c.dir, name)
	info, err := os.Lstat(path)
	if err != nil {
		return c.writtenByApp[name] ||
			attributeToApp(filepath.Base(name), c.monitor.evidenceFor(path, now, false), c.writtenAtStart[name])
	}
	inPlace := c.writtenByApp[name] || info.Mode().IsRegular() && c.fingerprints[name].wasAppendedTo(path, info.Size())
	byApp := attributeToApp(filepath.Base(name), c.monitor.evidenceFor(path, now, inPlace), c.writtenAtStart[name])
	if info.Size() > 0 { // an empty file was probably just truncated, and its writer is not known yet
		c.rememberFingerprint(name, info)
		if len(c.writtenByApp) >= maxPendingChanges {
			clear(c.writtenByApp)
		}
		c.writtenByApp[name] = byApp
	}
	return byApp
}

// attributeToApp reports whether the evidence points to the application as the writer of the named file.
func attributeToApp(name string, e evidence, writtenAtStart bool) bool {
	switch {
	case e.openForWriting:
		return true
	case sourceFiles.MatchString(name):
		// writing alone is not enough: the user may save a source file while the application writes another
		// file
		return e.appWroteJustBefore && writtenAtStart
	case e.isAvailable:
		return e.appWroteJustBefore
	}
	return writtenAtStart
}
