//go:build !linux

package filewatch

import "time"

// writeMonitor provides no evidence on this system. The classifier can only learn which files change at every
// start.
type writeMonitor struct{}

func newWriteMonitor(Options) writeMonitor { return writeMonitor{} }

func (*writeMonitor) recordSample(time.Time) {}

func (*writeMonitor) trackLog(string) {}

func (*writeMonitor) evidenceFor(string, time.Time, bool) evidence { return evidence{} }
