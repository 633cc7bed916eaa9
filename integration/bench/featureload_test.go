//go:build bench

package bench

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// featureCallers is the number of concurrent callers, unless a row names another.
const featureCallers = 32

// measureCallers is like generateLoad, but also counts the calls that end after duration, and measures the CPU time of
// pids. Operations that take a large part of duration are then counted fairly.
func measureCallers(
	t *testing.T, pids []int, callers int, duration time.Duration, newCaller func(int) (callFunc, func()),
) sample {
	t.Helper()
	deadline := time.Now().Add(duration)
	return runCallers(t, pids, callers, newCaller, func(n int) bool { return n < callers || time.Now().Before(deadline) })
}

// httpCallers returns callers that each have a connection to addr.
func httpCallers(t *testing.T, addr string, call func(c *rawHTTPConn, n int) error) func(int) (callFunc, func()) {
	return func(int) (callFunc, func()) {
		c := dial(t, addr)
		return func(_ context.Context, n int) error { return call(c, n) }, c.close
	}
}

// runCallers makes concurrent calls, numbered from 0, while shouldCall returns true for the next number.
func runCallers(
	t *testing.T, pids []int, callers int, newCaller func(int) (callFunc, func()), shouldCall func(n int) bool,
) sample {
	t.Helper()
	return measureWithCPU(pids, 1, func() sample {
		var next, succeeded atomic.Int64
		errs := make([]error, callers)
		var running sync.WaitGroup
		startedAt := time.Now()
		for i := range callers {
			running.Go(func() {
				call, cleanUp := newCaller(i)
				defer cleanUp()
				for n := int(next.Add(1) - 1); errs[i] == nil && shouldCall(n); n = int(next.Add(1) - 1) {
					errs[i] = call(t.Context(), n)
					succeeded.Add(1)
				}
			})
		}
		running.Wait()
		harness.Must(t, cmp.Or(errs...))
		return sample{
			successfulCalls: int(succeeded.Load()),
			rate:            float64(succeeded.Load()) / time.Since(startedAt).Seconds(),
		}
	})
}

// featureStack is a local stack, of which all programs count towards the CPU time.
type featureStack struct {
	*cluster.Cluster
	addr string // of the edge
	pids []int
}

func startFeatureStack(t *testing.T, programs string, nodes int, functions, extra string) featureStack {
	t.Helper()
	c := cluster.Start(t, cluster.Options{
		Programs:  programs,
		Queues:    nodes,
		Functions: functions,
		Extra:     extra,
		Env:       []string{"LOG_LEVEL=warn", "QUEUE_STORE_BYTES=4000000000", "QUEUE_PROFILE=true", "EDGE_PROFILE=true"},
	})
	return featureStack{
		Cluster: c,
		addr:    strings.TrimPrefix(c.URL(0), "http://"),
		pids:    programPIDs(c),
	}
}
