package gctuning

import (
	"context"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// A program is quiet after a quietInterval in which it allocated less than quietBytes, and until it exceeds that.
// Collections are then rare even without extra headroom, so GOGC is at most quietPercent.
const (
	quietInterval = 10 * time.Second
	minQuietBytes = minHeadroomBytes / 4
	quietPercent  = defaultPercent / 2

	// firstInterval is shorter, so that a program without traffic soon returns the garbage from its start.
	firstInterval = 2 * time.Second
)

// quietBytes grows with the live heap, because periodic work allocates more in a larger installation.
func quietBytes() uint64 { return min(max(liveBytes(), minQuietBytes), minHeadroomBytes) }

// runTrimmer returns unused memory to the operating system whenever the program becomes quiet, until ctx is done.
// Go's own scavenger would take minutes.
func (g *gcTuner) runTrimmer(ctx context.Context) {
	for interval := firstInterval; notify.Sleep(ctx, time.Until(notify.AlignedDeadline(interval))); {
		interval = quietInterval
		if g.endInterval() {
			runtime.GC() // the contents of a sync.Pool survive one collection
			debug.FreeOSMemory()
		}
	}
}

// endInterval decides whether the program is quiet, and reports whether to trim the heap.
func (g *gcTuner) endInterval() (shouldTrim bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	allocated := allocatedBytes()
	wasQuiet := g.isQuiet
	g.isQuiet = allocated-g.allocatedAtInterval < quietBytes()
	g.allocatedAtInterval = allocated
	g.adjust()
	// Collecting a large heap is expensive, so it has to be earned by as much allocation as in Go's own pacing.
	if wasQuiet || !g.isQuiet || allocated-g.allocatedAtTrim < liveBytes() {
		return false
	}
	g.allocatedAtTrim = allocated
	return true
}

// allocatedBytes returns the total size of all allocations so far.
func allocatedBytes() uint64 { return readMetric("/gc/heap/allocs:bytes") }
