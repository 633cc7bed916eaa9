//go:build bench

package bench

import (
	"flag"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/figures"
)

var queuedCalls = flag.Int64("waiting", 1_000_000, "calls that wait while memory is compared with that of -against")

// TestBenchMemory compares the memory that a queue node needs for a backlog with that of the -against build.
// It measures nodes that started empty and nodes that were restarted with half of the backlog queued.
func TestBenchMemory(t *testing.T) {
	if *baseBinDir == "" {
		t.Skip("BASE=REF names the commit to compare with")
	}
	startedEmptyMiB, restartedMiB := map[string]float64{}, map[string]float64{} // MiB of the largest node
	for contender, dir := range binDirsByContender() {
		t.Run(contender+"/empty", func(t *testing.T) {
			stack := startStackFrom(t, dir, "QUEUE_MAX_UNFINISHED=2000000", "QUEUE_SHARE_PERCENT=100")
			stack.fillQueue(t, *queuedCalls)
			startedEmptyMiB[contender] = stack.maxNodeMemoryMiB(t)
		})
		t.Run(contender+"/restarted", func(t *testing.T) {
			stack := startStackFrom(t, dir, "QUEUE_MAX_UNFINISHED=2000000", "QUEUE_SHARE_PERCENT=100")
			stack.fillQueue(t, *queuedCalls/2)
			stack.restartQueueNodes(t, stack.Queues()...)
			stack.fillQueue(t, *queuedCalls-*queuedCalls/2)
			restartedMiB[contender] = stack.maxNodeMemoryMiB(t)
		})
	}
	if t.Failed() {
		t.FailNow()
	}
	for name, mibByContender := range map[string]map[string]float64{
		"backlog_memory_mib": startedEmptyMiB, "backlog_memory_restarted_mib": restartedMiB,
	} {
		figures.PrintAgainstBase(os.Stdout, name, figures.SmallerIsBetter, []float64{mibByContender[slimFaasContender]},
			[]float64{mibByContender[baseContender]})
	}
	ratio := restartedMiB[slimFaasContender] / startedEmptyMiB[slimFaasContender]
	printResultLine("backlog_restarted_mib", "began-empty", restartedMiB[slimFaasContender],
		startedEmptyMiB[slimFaasContender], ratio,
		"0.90..1.10", ratio >= 0.9 && ratio <= 1.1)
}

// fillQueue adds calls for a function that is not ready, so that they stay queued.
func (l *localStack) fillQueue(t *testing.T, calls int64) {
	t.Helper()
	client := l.newQueueClient(t)
	defer client.Close()
	var remainingCalls atomic.Int64
	remainingCalls.Store(calls)
	var callers sync.WaitGroup
	for range backlogCallers {
		callers.Go(func() {
			for n := 0; remainingCalls.Add(-1) >= 0; n++ {
				if _, err := submitCall(t.Context(), client, "later", n); err != nil {
					t.Errorf("call %d of a caller: %v", n, err)
					return
				}
			}
		})
	}
	callers.Wait()
}

// maxNodeMemoryMiB returns the private memory of the largest queue node.
func (l *localStack) maxNodeMemoryMiB(t *testing.T) (peak float64) {
	t.Helper()
	for _, name := range l.Queues() {
		peak = max(peak, privateMemoryMiB(t, l.PID(name)))
	}
	t.Logf("the largest node uses %.0f MiB", peak)
	return peak
}
