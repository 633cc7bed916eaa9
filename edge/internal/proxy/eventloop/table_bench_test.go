//go:build bench

package eventloop_test

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

// TestBenchChangingTable compares the throughput of 32 callers while other functions change 100 times a
// second with the throughput while nothing changes. The callers and the function run in this process.
func TestBenchChangingTable(t *testing.T) {
	e := startDefaultEdge(t, true, startScriptedReplica(t, nil))
	var responses atomic.Int64
	var callers sync.WaitGroup
	for range 32 {
		client := e.dial(t, externalCaller)
		callers.Go(func() {
			for client.roundTrip(rawGET("/x")).status != 0 {
				responses.Add(1)
			}
		})
	}
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	measureCallsPerSecond := func(changeFunctionTable bool) float64 {
		responsesBefore, startedAt := responses.Load(), time.Now()
		for i := range 50 {
			<-tick.C
			if changeFunctionTable {
				e.setFunction(fmt.Sprint("other-", i), function.Specification{})
			}
		}
		return float64(responses.Load()-responsesBefore) / time.Since(startedAt).Seconds()
	}
	var ratios []float64
	for range 21 {
		ratios = append(ratios, measureCallsPerSecond(true)/measureCallsPerSecond(false))
	}
	e.Stop()
	callers.Wait()
	slices.Sort(ratios)
	ratio := ratios[len(ratios)/2]
	fmt.Printf("figure edge_changing_table ratio=%.2f bar=>=0.90 (rounds from %.2f to %.2f)\n",
		ratio, ratios[0], ratios[20])
	if ratio < 0.9 {
		t.Error("changes of other functions cost more than a tenth of the calls")
	}
}
