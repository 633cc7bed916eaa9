package dispatch

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

// queueWithDelayedCalls returns a queue whose calls 1, 2, … are due at the given times.
func queueWithDelayedCalls(dueTimesMs ...int64) *functionQueue {
	q := newFunctionQueue("shop")
	for i, dueAtMs := range dueTimesMs {
		q.delayedCalls.Push(delayedCall{dueAtMs: dueAtMs, queuedCall: queuedCall{seq: uint64(i + 1)}})
		q.counts.delayed++
	}
	return q
}

func TestDelayedCallsAreOrderedByDueTimeThenAcceptance(t *testing.T) {
	t.Parallel()
	q := queueWithDelayedCalls(900, 500, 100, 500, 300, 500, 100)
	var got []uint64
	for q.delayedCalls.Len() > 0 {
		got = append(got, q.delayedCalls.Top().seq)
		q.delayedCalls.Pop()
	}
	if want := []uint64{3, 7, 5, 2, 4, 6, 1}; !slices.Equal(got, want) {
		t.Errorf("order of the calls = %v, want %v", got, want)
	}
}

func TestLongDelayDoesNotHoldUpShorterOnes(t *testing.T) {
	t.Parallel()
	q := queueWithDelayedCalls(900, 500, 300, 100)
	for _, step := range []struct {
		nowMs, wantNextMs int64
		wantDue           int
	}{{99, 100, 0}, {100, 300, 1}, {500, 900, 3}, {900, 0, 4}} {
		if _, got := q.promoteDue(step.nowMs); got != step.wantNextMs {
			t.Errorf("next due time at %d ms = %d, want %d", step.nowMs, got, step.wantNextMs)
		}
		if got := q.dueCount(); got != step.wantDue {
			t.Errorf("due calls at %d ms = %d, want %d", step.nowMs, got, step.wantDue)
		}
	}
}

func TestNextDueTimeSkipsCancelledCalls(t *testing.T) {
	t.Parallel()
	q := queueWithDelayedCalls(100, 200, 300)
	q.markCancelled(1)
	q.counts.delayed--
	if got, _ := q.nextDueTime(); got != 200 {
		t.Errorf("nextDueTime() after the first call was cancelled = %d, want 200", got)
	}
	q.promoteDue(200)
	if got, _ := q.nextDueTime(); got != 0 {
		t.Errorf("nextDueTime() while a due call waits for a slot = %d, want 0", got)
	}
}

func TestHeapIsRebuiltOnlyIfLargeAndMostlyCancelled(t *testing.T) {
	t.Parallel()
	const many = minCancelledToPurge
	for _, c := range []struct{ calls, cancelled, want int }{
		{many, many - 1, many},
		{2 * many, many, 2 * many},
		{2*many - 1, many, many - 1},
	} {
		q := queueWithDelayedCalls(make([]int64, c.calls)...)
		for i := range c.cancelled {
			q.markCancelled(uint64(i + 1))
		}
		if got := q.delayedCalls.Len(); got != c.want {
			t.Errorf("heap size after cancelling %d of %d calls = %d, want %d", c.cancelled, c.calls, got, c.want)
		}
	}
}

func TestReplicaIsSkippedOnlyUntilItsTime(t *testing.T) {
	t.Parallel()
	now := time.Unix(1000, 0)
	q := newFunctionQueue("shop")
	q.skipReplicaUntil = map[string]time.Time{"shop-0": now, "shop-1": now.Add(time.Millisecond)}
	q.pruneSkippedReplicas(now)
	if got, want := slices.Sorted(maps.Keys(q.skipReplicaUntil)), []string{"shop-1"}; !slices.Equal(got, want) {
		t.Errorf("skipped replicas = %q, want %q", got, want)
	}
}

func TestOnlyUnusedQueueIsObsolete(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		queue *functionQueue
		want  bool
	}{
		"unused":                {&functionQueue{}, true},
		"has a call":            {&functionQueue{counts: callCounts{delayed: 1}}, false},
		"has an attempt":        {&functionQueue{usedSlots: 1}, false},
		"has counts to report":  {&functionQueue{countsChanged: true}, false},
		"in the function table": {&functionQueue{Function: Function{Spec: &function.Specification{}}}, false},
	} {
		if got := c.queue.isObsolete(); got != c.want {
			t.Errorf("%s: isObsolete() = %t, want %t", name, got, c.want)
		}
	}
}
