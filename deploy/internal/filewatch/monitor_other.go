//go:build !linux

package filewatch

import "time"

// writeMonitor exists to tell the writes of the watched application from the user's edits, but only Linux
// provides the data for that. On other systems, the application's own writes are recognized only because the
// same files change after every start.
type writeMonitor struct{}

func newWriteMonitor(Options) writeMonitor { return writeMonitor{} }

// recordWriteCounters does nothing. On Linux, it records how many bytes the application has written so far.
func (*writeMonitor) recordWriteCounters(time.Time) {}

// trackAppLogFile does nothing. On Linux, it notes a log file of the application, so that logging is not
// mistaken for a write to another file.
func (*writeMonitor) trackAppLogFile(string) {}

// evidenceFor returns no evidence about who changed a file. On Linux, it takes the file's path, the current
// time, and whether the write may have touched only cached pages that were already modified, which the kernel
// does not count again.
func (*writeMonitor) evidenceFor(string, time.Time, bool) writerEvidence { return writerEvidence{} }
