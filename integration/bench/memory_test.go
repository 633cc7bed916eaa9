//go:build bench

package bench

import (
	"flag"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/slimfaas/slimfaas/integration/figures"
)

var queuedCalls = flag.Int64("waiting", 1_000_000, "calls that wait while memory is compared with that of -against")

// TestBenchMemory compares the memory that a queue node needs for a backlog with that of the -against build.
// It measures nodes that started empty and nodes that were restarted with half of the backlog queued.
func TestBenchMemory(t *testing.T) {
	if *baseBinDir == "" {
		t.Skip("BASE=REF names the commit to compare with")
	}
	empty, restarted := map[string]float64{}, map[string]float64{} // MiB of the largest node
	for contender, dir := range binDirsByContender() {
		t.Run(contender+"/empty", func(t *testing.T) {
			o := startStackFrom(t, dir, "QUEUE_MAX_UNFINISHED=2000000")
			o.fillQueue(t, *queuedCalls)
			empty[contender] = o.maxNodeMemoryMiB(t)
		})
		t.Run(contender+"/restarted", func(t *testing.T) {
			o := startStackFrom(t, dir, "QUEUE_MAX_UNFINISHED=2000000")
			o.fillQueue(t, *queuedCalls/2)
			o.restartQueueNodes(t, o.Queues()...)
			o.fillQueue(t, *queuedCalls-*queuedCalls/2)
			restarted[contender] = o.maxNodeMemoryMiB(t)
		})
	}
	if t.Failed() {
		t.FailNow()
	}
	for name, got := range map[string]map[string]float64{
		"backlog_memory_mib": empty, "backlog_memory_restarted_mib": restarted,
	} {
		figures.AgainstBase(os.Stdout, name, figures.Smaller, []float64{got[slimFaasContender]},
			[]float64{got[baseContender]})
	}
	ratio := restarted[slimFaasContender] / empty[slimFaasContender]
	printFigure("backlog_restarted_mib", "began-empty", restarted[slimFaasContender], empty[slimFaasContender], ratio,
		"0.90..1.10", ratio >= 0.9 && ratio <= 1.1)
}

// fillQueue adds calls for a function that is not ready, so that they stay queued.
func (l *localStack) fillQueue(t *testing.T, calls int64) {
	t.Helper()
	client := l.newQueueClient(t)
	defer client.Close()
	var left atomic.Int64
	left.Store(calls)
	var callers sync.WaitGroup
	for range backlogCallers {
		callers.Go(func() {
			for n := 0; left.Add(-1) >= 0; n++ {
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
