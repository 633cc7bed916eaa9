package gctuning

import (
	"runtime"
	"runtime/metrics"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// heapGoal returns the heap size at which the next collection starts, in bytes.
func heapGoal() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/goal:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

// waitForGoal collects garbage until isExpected accepts the heap goal. One collection is not always enough, because
// gcTuner runs in a runtime cleanup, and misses a collection that begins before it has rearmed.
func waitForGoal(t *testing.T, description string, isExpected func(goal, live uint64) bool) {
	t.Helper()
	testkit.Eventually(t, 10*time.Second, "the heap goal is "+description, func() bool {
		runtime.GC()
		return isExpected(heapGoal(), liveBytes())
	})
}

func TestHeadroomFollowsLiveHeap(t *testing.T) {
	t.Setenv("GOGC", "")
	release := EnsureHeadroom()
	runtime.KeepAlive(make([]byte, minQuietBytes)) // a quiet program would lose its headroom after firstInterval
	hasMinHeadroom := func(goal, live uint64) bool {
		return goal-live >= minHeadroomBytes*9/10 && goal-live <= minHeadroomBytes*11/10
	}
	waitForGoal(t, "the live heap plus minHeadroom", hasMinHeadroom)

	largeAllocation := make([]byte, 4*minHeadroomBytes)
	waitForGoal(t, "about twice the live heap", func(goal, live uint64) bool {
		return live > 4*minHeadroomBytes && goal < live*9/4
	})
	runtime.KeepAlive(largeAllocation)

	waitForGoal(t, "the live heap plus minHeadroom again", func(goal, live uint64) bool {
		return live < minHeadroomBytes && hasMinHeadroom(goal, live)
	})

	release()
	waitForGoal(t, "Go's default", func(goal, _ uint64) bool { return goal < minHeadroomBytes })
}

func TestOnlyPointersRaiseHeadroomOfLargeHeap(t *testing.T) {
	t.Setenv("GOGC", "")
	defer EnsureHeadroom()()
	const size = 3 * maxBoostedHeadroomBytes
	buffer := make([]byte, size)
	waitForGoal(t, "the live heap plus maxBoostedHeadroom", func(goal, live uint64) bool {
		return live > size && goal-live <= maxBoostedHeadroomBytes*12/10
	})
	runtime.KeepAlive(buffer)

	pointers := make([]*byte, size/8)
	waitForGoal(t, "about twice the live heap", func(goal, live uint64) bool { return live > size && goal > live*7/4 })
	runtime.KeepAlive(pointers)
}

func TestStacksDoNotRaiseHeadroomBeyondItsCap(t *testing.T) {
	t.Setenv("GOGC", "")
	defer EnsureHeadroom()()
	const size, frameBytes = maxBoostedHeadroomBytes / 2, 64 << 10
	buffer := make([]byte, size)
	var started, finished sync.WaitGroup
	defer finished.Wait()
	done := make(chan struct{})
	defer close(done)
	for range size / frameBytes {
		started.Add(1)
		finished.Go(func() {
			var frame [frameBytes]byte
			started.Done()
			<-done
			runtime.KeepAlive(&frame)
		})
	}
	started.Wait()
	waitForGoal(t, "the live heap plus maxBoostedHeadroom", func(goal, live uint64) bool {
		hasScannedStacks := readMetric("/gc/scan/stack:bytes") > size
		return hasScannedStacks && goal-live >= maxBoostedHeadroomBytes*8/10 && goal-live <= maxBoostedHeadroomBytes*12/10
	})
	runtime.KeepAlive(buffer)
}

func TestOnlyPointersRaiseHeadroomForBuffers(t *testing.T) {
	t.Setenv("GOGC", "")
	defer EnsureHeadroomForBuffers()()
	const size = 28 << 20
	pointers := make([]*byte, size/8)
	waitForGoal(t, "about three times the live heap", func(goal, live uint64) bool {
		return live > size && goal > live*5/2
	})
	runtime.KeepAlive(pointers)

	buffer := make([]byte, size)
	waitForGoal(t, "the live heap plus minHeadroom", func(goal, live uint64) bool {
		return live > size && goal-live <= minHeadroomBytes*12/10
	})
	runtime.KeepAlive(buffer)
}

func TestConserveLowersHeadroomForAWhile(t *testing.T) {
	t.Setenv("GOGC", "")
	defer EnsureHeadroom()()
	buffer := make([]byte, maxBoostedHeadroomBytes)
	runtime.GC()
	waitForGoal(t, "the live heap plus conserveHeadroom", func(goal, live uint64) bool {
		Conserve()
		return goal-live <= conserveHeadroomBytes*12/10
	})
	tuner := currentTuner.Load()
	tuner.mu.Lock()
	tuner.conserveUntil = time.Now()
	tuner.mu.Unlock()
	waitForGoal(t, "the usual one", func(goal, live uint64) bool {
		runtime.GC()
		return goal-live > minHeadroomBytes
	})
	runtime.KeepAlive(buffer)
}

func TestGOGCDisablesTuning(t *testing.T) {
	t.Setenv("GOGC", "50")
	runtime.GC() // a collection in progress would change the goal
	goalBefore := heapGoal()
	defer EnsureHeadroom()()
	if heapGoal() != goalBefore {
		t.Errorf("the next collection is at %d bytes, was at %d", heapGoal(), goalBefore)
	}
}

func TestGCPercentForLiveHeapSize(t *testing.T) {
	for live, want := range map[uint64]int{
		0: 800, 1 << 20: 800, 4 << 20: 800, 8 << 20: 400, 16 << 20: 200, 26 << 20: 200, 32 << 20: 200, 48 << 20: 133,
		64 << 20: 100, 1 << 30: 100,
	} {
		if got := gcPercentFor(live, maxBoostedHeadroomBytes); got != want {
			t.Errorf("percentFor(%d) = %d, want %d", live, got, want)
		}
	}
}

func TestLargeCacheGetsLessHeadroom(t *testing.T) {
	for live, want := range map[uint64]int{1: 100, 32 << 20: 100, 40 << 20: 80, 64 << 20: 50, 1 << 30: 50} {
		if got := percentForCache(live); got != want {
			t.Errorf("percentForCache(%d) = %d, want %d", live, got, want)
		}
	}
}
