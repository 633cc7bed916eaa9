//go:build !linux

package filewatch

import "time"

// writeMonitor cannot tell which process wrote a file on systems other than Linux. There, the application's
// own writes are recognized only because the same files change after every start.
type writeMonitor struct{}

func newWriteMonitor(Options) writeMonitor { return writeMonitor{} }

func (*writeMonitor) recordSample(time.Time) {}

func (*writeMonitor) trackLog(string) {}

func (*writeMonitor) evidenceFor(string, time.Time, bool) writerEvidence { return writerEvidence{} }
