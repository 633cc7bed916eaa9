package process

import (
	"sync"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// runIndex remembers where the last runs of a process name begin in its log file. An offset is negative if that
// start is no longer in the file.
type runIndex struct {
	mu         sync.Mutex // guards the fields below
	size       int64      // of the file after the last write
	isStarting bool       // the next write begins a run
	latest     int64
	hasEnded   bool // lastEnded and wasStopped are valid
	lastEnded  int64
	wasStopped bool
}

// recordStart notes that the next write begins a run.
func (x *runIndex) recordStart() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.isStarting = true
}

// recordWrite notes that length bytes are written at offset.
func (x *runIndex) recordWrite(offset int64, length int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if offset < x.size { // the file was rotated or truncated
		x.latest, x.lastEnded = -1, -1
	}
	if x.isStarting {
		x.latest = offset
		x.isStarting = false
	}
	x.size = offset + int64(length)
}

// recordEnd notes that the latest run has ended.
func (x *runIndex) recordEnd(wasStopped bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.hasEnded = true
	x.lastEnded = x.latest
	x.wasStopped = wasStopped
}

// startsFrom returns the starts for a reader that begins at offset, or nil if nothing has been written yet.
func (x *runIndex) startsFrom(offset int64) *wire.RunStarts {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.size == 0 {
		return nil
	}
	starts := &wire.RunStarts{Latest: x.latest - offset, WasStopped: x.wasStopped}
	if x.hasEnded {
		lastEnded := x.lastEnded - offset
		starts.LastEnded = &lastEnded
	}
	return starts
}
