// Package heap tunes the garbage collector to run less often in programs with a small heap. Headroom is how
// much a program may allocate between two collections.
package heap

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

const (
	// minHeadroom is the minimum headroom, in bytes.
	minHeadroom = 32 << 20
	// maxDoubledHeadroom caps the range in which the headroom is twice the live heap. For scale, an edge
	// needs 26 MiB for 10,000 functions, and about 5 KiB per call.
	maxDoubledHeadroom = 2 * minHeadroom

	// defaultPercent is Go's default GOGC, at which the headroom equals the live heap.
	defaultPercent = 100
	// maxPercent is the GOGC at which Go's minimum heap size, which is 4 MiB by default and scales with GOGC,
	// reaches minHeadroom.
	maxPercent = defaultPercent * minHeadroom / (4 << 20)
)

// HoldFloor keeps the headroom at 32 MiB or more until release is called. Without it, a busy queue node with
// a live heap of a few megabytes spends a fifth of its CPU time collecting garbage.
//
// With a live heap above 16 MiB, the headroom is twice the live heap, up to 64 MiB. Larger heaps get Go's
// default. GOMEMLIMIT still applies, and HoldFloor does nothing if GOGC is set.
func HoldFloor() (release func()) {
	if os.Getenv("GOGC") != "" {
		return func() {}
	}
	f := &gcTuner{percent: defaultPercent}
	f.adjust()
	return f.release
}

// A gcTuner adjusts the GC percentage to the live heap after each collection.
type gcTuner struct {
	mu       sync.Mutex
	percent  int
	released bool
}

func (g *gcTuner) adjust() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.released {
		return
	}
	g.setPercent(percentFor(liveBytes()))
	// The runtime has no hook for the end of a collection, but it runs the cleanup of a collected object.
	runtime.AddCleanup(new([16]byte), (*gcTuner).adjust, g)
}

func (g *gcTuner) release() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.released = true
	g.setPercent(defaultPercent)
}

// setPercent changes the GC percentage. That stops the world for some microseconds, so it skips changes of
// less than a tenth, except a return to the default.
func (g *gcTuner) setPercent(percent int) {
	if difference := percent - g.percent; percent == defaultPercent && difference != 0 || difference > g.percent/10 ||
		-difference > g.percent/10 {
		debug.SetGCPercent(percent)
		g.percent = percent
	}
}

// percentFor returns the GC percentage for a live heap of the given size, which is zero before the first
// collection.
func percentFor(live uint64) int {
	live = max(live, 1)
	headroom := max(live, minHeadroom, min(2*live, maxDoubledHeadroom))
	return int(min(headroom*defaultPercent/live, maxPercent))
}

// liveBytes returns the size of the live heap after the last collection.
func liveBytes() uint64 {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	return live[0].Value.Uint64()
}
