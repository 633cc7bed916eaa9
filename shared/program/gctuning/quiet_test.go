package gctuning

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

func TestQuietProgramGivesHeadroomBack(t *testing.T) {
	t.Setenv("GOGC", "")
	synctest.Test(t, func(t *testing.T) {
		defer EnsureHeadroom()()
		trimsWithin := func(intervals time.Duration) uint64 {
			before := readMetric("/gc/cycles/forced:gc-cycles")
			synctest.Sleep(intervals * quietInterval)
			return (readMetric("/gc/cycles/forced:gc-cycles") - before) / 2
		}
		allocate := func(size int) {
			runtime.KeepAlive(make([]byte, size))
			runtime.GC()
			g := currentTuner.Load()
			g.mu.Lock()
			defer g.mu.Unlock()
			g.adjust() // virtual time does not wait for the runtime's cleanup
		}
		for range 2 {
			allocate(minHeadroomBytes)
			if goal, trims := heapGoal(), trimsWithin(1); goal < minHeadroomBytes*9/10 || trims != 0 {
				t.Errorf("busy: a heap goal of %d, and %d trims", goal, trims)
			}
			if trims := trimsWithin(10); trims != 1 || heapGoal() > minQuietBytes {
				t.Errorf("quiet: a heap goal of %d, and %d trims", heapGoal(), trims)
			}
		}

		largeHeap := make([]byte, 2*minHeadroomBytes)
		allocate(minQuietBytes)
		trimsWithin(2)
		allocate(2 * minQuietBytes)
		if headroom := heapGoal() - liveBytes(); headroom > minHeadroomBytes*5/4 {
			t.Errorf("periodic work raised the headroom of a large heap to %d", headroom)
		}
		allocate(minHeadroomBytes)
		if trims := trimsWithin(10); trims != 0 {
			t.Errorf("a small burst caused %d trims of a large heap", trims)
		}
		runtime.KeepAlive(largeHeap)
	})
}

func TestIdleProgramIsTrimmedSoonAfterItsStart(t *testing.T) {
	t.Setenv("GOGC", "")
	synctest.Test(t, func(t *testing.T) {
		runtime.KeepAlive(make([]byte, minQuietBytes)) // garbage from the start
		runtime.GC()
		defer EnsureHeadroom()()
		before := readMetric("/gc/cycles/forced:gc-cycles")
		synctest.Sleep(firstInterval)
		if readMetric("/gc/cycles/forced:gc-cycles") == before {
			t.Error("the heap was not trimmed")
		}
	})
}
