//go:build bench

package bench

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/figures"
)

// binDirsByContender returns the binary directories of the two builds to compare: the build under test, for
// which the directory is empty, and the base build, an earlier commit that the -against flag points to.
func binDirsByContender() map[string]string {
	return map[string]string{slimFaasContender: "", baseContender: *baseBinDir}
}

// compareEdges compares the edges of the two builds on those of the cases that -row selects.
func compareEdges(t *testing.T, cases []edgeCase, settings ...string) {
	t.Helper()
	cases = slices.DeleteFunc(cases, func(c edgeCase) bool { return !isSelected(*onlyCase, c.name) })
	b := edgeBench{
		order:      []string{slimFaasContender, baseContender},
		startFuncs: map[string]func(*testing.T, string) *proxyTarget{},
	}
	for contender, dir := range binDirsByContender() {
		b.startFuncs[contender] = func(t *testing.T, backend string) *proxyTarget {
			return startEdge(t, dir, backend, 1, settings...)
		}
	}
	if len(cases) == 0 || !b.runCases(t, cases...) {
		return
	}
	for _, c := range cases {
		ours, base := b.results[slimFaasContender][c.name], b.results[baseContender][c.name]
		reportAgainstBase("edge_"+c.name, figures.LargerIsBetter, ours, base, rateOf)
		if c.name == "small_32" {
			reportAgainstBase("edge_small_32_p50_us", figures.SmallerIsBetter, ours, base, p50Micros)
		}
	}
}

// compareQueues compares the rates at which the queues of the two builds accept and deliver calls. Both
// stacks run for the whole round and alternate on each case, so background load affects both equally. The
// idle stack uses almost no CPU.
func compareQueues(t *testing.T) {
	t.Helper()
	samplesByCase := map[queueCase]samples{}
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
			for _, benchCase := range cases {
				for _, contender := range order {
					benchCase.contender = contender
					s := stacks[contender].measureCase(t, benchCase)
					samplesByCase[benchCase] = append(samplesByCase[benchCase], s)
					t.Logf("%-9s %3d callers %-8s %6.0f/s p50 %v", benchCase.mode, benchCase.callers, contender, s.rate, s.p50)
				}
				slices.Reverse(order)
			}
		})
		if t.Failed() {
			t.FailNow()
		}
	}
	fmt.Printf("\nThe queue, %d alternating rounds of %v; three nodes on this machine, 1 KiB random bytes\n",
		*rounds, *measureDuration)
	for _, benchCase := range cases {
		ours, base := benchCase, benchCase
		ours.contender = slimFaasContender
		base.contender = baseContender
		reportAgainstBase(fmt.Sprintf("queue_%s_%d", benchCase.mode, benchCase.callers), figures.LargerIsBetter,
			samplesByCase[ours], samplesByCase[base], rateOf)
	}
}

// measureCase runs the load that benchCase describes.
func (l *localStack) measureCase(t *testing.T, benchCase queueCase) sample {
	t.Helper()
	switch benchCase.mode {
	case "client":
		return l.measureClient(t, benchCase.callers, warmUp, *measureDuration)
	case "http":
		return l.measureHTTP(t, benchCase.callers, warmUp, *measureDuration)
	default:
		return sample{rate: l.deliveryRate(t)}
	}
}

func rateOf(s sample) float64 { return s.rate }

func p50Micros(s sample) float64 { return float64(s.p50) / 1e3 }

// reportAgainstBase prints a result line that compares metric between the two builds, given one sample per
// round.
func reportAgainstBase(name string, better figures.Direction, ours, base samples, metric func(sample) float64) {
	values := func(s samples) (perRound []float64) {
		for _, roundSample := range s {
			perRound = append(perRound, metric(roundSample))
		}
		return perRound
	}
	figures.PrintAgainstBase(os.Stdout, name, better, values(ours), values(base))
}
