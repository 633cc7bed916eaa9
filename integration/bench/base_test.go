//go:build bench

package bench

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/integration/figures"
)

// binDirsByContender returns the directories of the two builds that -against compares. An empty directory
// selects the build under test.
func binDirsByContender() map[string]string {
	return map[string]string{slimFaasContender: "", baseContender: *baseBinDir}
}

// compareEdges measures small warm calls and events through the edge under test and the -against edge.
func compareEdges(t *testing.T) {
	t.Helper()
	b := edgeBench{
		order: []string{slimFaasContender, baseContender}, starters: map[string]func(*testing.T, string) *proxyTarget{},
	}
	for contender, dir := range binDirsByContender() {
		b.starters[contender] = func(t *testing.T, backend string) *proxyTarget { return startEdge(t, dir, backend, 1) }
	}
	if !b.runCases(t, edgeCases[0], edgeCases[1], eventCase) {
		return
	}
	ours, others := b.results[slimFaasContender], b.results[baseContender]
	reportAgainstBase("edge_small_32", figures.Larger, ours["small_32"], others["small_32"], rateOf)
	reportAgainstBase("edge_small_32_p50_us", figures.Smaller, ours["small_32"], others["small_32"], p50Micros)
	reportAgainstBase("edge_small_1", figures.Larger, ours["small_1"], others["small_1"], rateOf)
	reportAgainstBase("edge_event_32", figures.Larger, ours["event_32"], others["event_32"], rateOf)
}

// compareQueues measures the accept and delivery rates of the queue under test and the -against queue. Both
// stacks run for the whole round and alternate on each case, so background load affects both equally. The
// idle stack uses almost no CPU.
func compareQueues(t *testing.T) {
	t.Helper()
	got := map[queueCase]samples{}
	cases := []queueCase{
		{mode: "client", callers: 64}, {mode: "client", callers: 512}, {mode: "http", callers: 64},
		{mode: "delivered", callers: saturatingCallers},
	}
	for round := range *rounds {
		t.Run(fmt.Sprintf("round-%d", round+1), func(t *testing.T) {
			stacks := map[string]*localStack{}
			for contender, dir := range binDirsByContender() {
				stacks[contender] = startStackFrom(t, dir)
				stacks[contender].wakeFunction(t, "reads")
			}
			order := []string{slimFaasContender, baseContender}
			if round%2 == 1 {
				slices.Reverse(order)
			}
			for _, k := range cases {
				for _, contender := range order {
					k.contender = contender
					s := stacks[contender].measureCase(t, k)
					got[k] = append(got[k], s)
					t.Logf("%-9s %3d callers %-8s %6.0f/s p50 %v", k.mode, k.callers, contender, s.rate, s.p50)
				}
				slices.Reverse(order)
			}
		})
		if t.Failed() {
			t.FailNow()
		}
	}
	fmt.Printf("\nThe queue, %d alternating rounds of %v; three nodes on this machine, 1 KiB random bytes\n",
		*rounds, *intervalLength)
	for _, k := range cases {
		ours, others := k, k
		ours.contender, others.contender = slimFaasContender, baseContender
		reportAgainstBase(fmt.Sprintf("queue_%s_%d", k.mode, k.callers), figures.Larger, got[ours], got[others], rateOf)
	}
}

// measureCase runs the load that k describes.
func (l *localStack) measureCase(t *testing.T, k queueCase) sample {
	t.Helper()
	switch k.mode {
	case "client":
		return l.measureClient(t, k.callers, warmUp, *intervalLength)
	case "http":
		return l.measureHTTP(t, k.callers, warmUp, *intervalLength)
	default:
		return sample{rate: l.deliveryRate(t)}
	}
}

func rateOf(s sample) float64 { return s.rate }

func p50Micros(s sample) float64 { return float64(s.p50) / 1e3 }

// reportAgainstBase prints a figure line that compares metric between the two builds, given one sample per
// round.
func reportAgainstBase(name string, better figures.Better, ours, others samples, metric func(sample) float64) {
	values := func(s samples) (all []float64) {
		for _, one := range s {
			all = append(all, metric(one))
		}
		return all
	}
	figures.AgainstBase(os.Stdout, name, better, values(ours), values(others))
}
