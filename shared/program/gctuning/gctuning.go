// Package gctuning tunes the garbage collector to run less often in programs with a small heap. Headroom is how
// much a program may allocate between two collections. A program that allocates little gives its headroom
// back to the operating system.
//
// Such a quiet program runs with a GOGC of 50. Setting GOGC in the environment turns the tuning off.
package gctuning

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/program/gctuning/startup"
)

const (
	// minHeadroomBytes is the headroom that even the smallest heap gets.
	minHeadroomBytes = 32 << 20
	// maxBoostedHeadroomBytes caps the headroom of a medium-sized heap, which gets twice its live size
	// instead of Go's default of once. For comparison, the proxy's live heap is 26 MiB with 10,000 functions,
	// plus about 5 KiB per call.
	maxBoostedHeadroomBytes = 2 * minHeadroomBytes

	// defaultPercent is Go's default GOGC, at which the headroom equals the live heap.
	defaultPercent = 100
	// maxPercent is the GOGC at which Go's minimum heap size, which is 4 MiB by default and scales with GOGC,
	// reaches minHeadroomBytes.
	maxPercent = defaultPercent * minHeadroomBytes / (4 << 20)

	// For conserveDuration after a call of Conserve, GOGC is conservePercent, or what gives conserveHeadroomBytes.
	conserveDuration      = 5 * time.Second
	conservePercent       = 8
	conserveHeadroomBytes = minHeadroomBytes / 2
)

// currentTuner is the tuner that was started last, or nil.
var currentTuner atomic.Pointer[gcTuner]

// EnsureHeadroom keeps a busy program's headroom at 32 MiB or more until release is called. Without it, a queue node
// with a live heap of a few megabytes spends a fifth of its CPU time collecting garbage.
//
// With a live heap above 16 MiB, the headroom is twice the live heap, up to 64 MiB. Larger heaps get more only
// for the part that the collector has to scan, up to Go's default, so that a burst of byte buffers does not take twice
// its size. GOMEMLIMIT still applies, and EnsureHeadroom does nothing if GOGC is set.
func EnsureHeadroom() (release func()) { return startTuner(boostedPercent) }

// EnsureHeadroomForBuffers is like EnsureHeadroom, for a program whose heap may consist mostly of byte buffers.
// The collector does not scan those, so more headroom for them would cost memory and save little CPU time. The
// headroom exceeds both 32 MiB and Go's default only up to three times the part of the heap that has pointers.
func EnsureHeadroomForBuffers() (release func()) { return startTuner(percentForBuffers) }

// TrimWhenQuiet is like EnsureHeadroom, for a program that serves no calls and whose heap is small or mostly a cache.
// While it is busy, it has Go's default headroom up to 32 MiB, and beyond that half of its live heap.
func TrimWhenQuiet() (release func()) { return startTuner(percentForCache) }

// Conserve trades CPU time for memory during the next five seconds, by lowering the headroom to 8 % or 16 MiB,
// whichever is more. Call it whenever work is refused for lack of memory. It does nothing unless EnsureHeadroom or
// EnsureHeadroomForBuffers is in effect.
func Conserve() {
	g := currentTuner.Load()
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	wasConserving := time.Now().Before(g.conserveUntil)
	g.conserveUntil = time.Now().Add(conserveDuration)
	if !wasConserving && !g.released {
		g.adjust()
	}
}

func startTuner(busyPercent func(live uint64) int) (release func()) {
	startup.End()
	if os.Getenv("GOGC") != "" {
		return func() {}
	}
	tuner := &gcTuner{gcPercent: defaultPercent, busyPercent: busyPercent, allocatedAtInterval: allocatedBytes()}
	tuner.adjustAndRearm()
	currentTuner.Store(tuner)
	ctx, cancel := context.WithCancel(context.Background())
	var trimmer sync.WaitGroup
	trimmer.Go(func() { tuner.runTrimmer(ctx) })
	return func() {
		cancel()
		trimmer.Wait()
		tuner.release()
	}
}

// A gcTuner adjusts the GC percentage to the live heap after each collection.
type gcTuner struct {
	busyPercent func(live uint64) int // the GC percentage of a busy program with this live heap

	mu            sync.Mutex
	gcPercent     int
	conserveUntil time.Time
	isQuiet       bool
	// These are the values of allocatedBytes when the current quietInterval began, and at the last trim.
	allocatedAtInterval, allocatedAtTrim uint64
	// released is true once tuning has stopped and Go's default has been restored.
	released bool
}

// adjustAndRearm sets the GC percentage for the current live heap, and arranges to run again after the next
// collection.
func (g *gcTuner) adjustAndRearm() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.released {
		return
	}
	g.adjust()
	// The runtime has no hook for the end of a collection, but it runs the cleanup of a collected object.
	runtime.AddCleanup(new([16]byte), (*gcTuner).adjustAndRearm, g)
}

// adjust sets the GC percentage for the current live heap. g.mu must be held.
func (g *gcTuner) adjust() {
	live := max(liveBytes(), 1)
	g.isQuiet = g.isQuiet && allocatedBytes()-g.allocatedAtInterval < quietBytes()
	switch {
	case time.Now().Before(g.conserveUntil):
		g.setPercent(int(min(max(conservePercent, conserveHeadroomBytes*defaultPercent/live), maxPercent)))
	case g.isQuiet:
		g.setPercent(min(quietPercent, int(minHeadroomBytes*defaultPercent/live)+1))
	default:
		g.setPercent(g.busyPercent(live))
	}
}

func boostedPercent(live uint64) int {
	maxHeadroom := max(maxBoostedHeadroomBytes, readMetric("/gc/scan/total:bytes"))
	// Go applies the percentage to the stacks too, which are large with thousands of open connections.
	liveAndStacks := live + readMetric("/gc/scan/stack:bytes")
	return min(gcPercentFor(live, maxBoostedHeadroomBytes), int(maxHeadroom*defaultPercent/liveAndStacks)+1)
}

func percentForBuffers(live uint64) int {
	return gcPercentFor(live, min(maxBoostedHeadroomBytes, 3*readMetric("/gc/scan/heap:bytes")))
}

func percentForCache(live uint64) int {
	return int(min(max(minHeadroomBytes*defaultPercent/live, defaultPercent/2), defaultPercent))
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
	difference := max(percent-g.gcPercent, g.gcPercent-percent)
	returnsToDefault := percent == defaultPercent && difference != 0
	if returnsToDefault || difference > g.gcPercent/10 {
		debug.SetGCPercent(percent)
		g.gcPercent = percent
	}
}

// gcPercentFor returns the GC percentage for a live heap of the given size, which is zero before the first
// collection. maxBoostBytes caps the headroom of a medium-sized heap.
func gcPercentFor(liveHeapBytes, maxBoostBytes uint64) int {
	liveHeapBytes = max(liveHeapBytes, 1)
	headroom := max(liveHeapBytes, minHeadroomBytes, min(2*liveHeapBytes, maxBoostBytes))
	return int(min(headroom*defaultPercent/liveHeapBytes, maxPercent))
}

// liveBytes returns the size of the live heap after the last collection.
func liveBytes() uint64 { return readMetric("/gc/heap/live:bytes") }

func readMetric(name string) uint64 {
	samples := []metrics.Sample{{Name: name}}
	metrics.Read(samples)
	return samples[0].Value.Uint64()
}
