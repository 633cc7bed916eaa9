package cli

import (
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/api/stats"
)

func TestPrintHistory(t *testing.T) {
	h := stats.History{
		Period:    stats.Period{Now: 20_000},
		Step:      10_000,
		Calls:     []uint64{6, 3},
		Errors:    []uint64{0, 1},
		CallMs:    []float64{10, 40},
		Replicas:  []float64{1, 1},
		Wakes:     []uint64{0, 0},
		WakeMs:    []float64{0, 0},
		CallP50Ms: []float64{0, 9},
		CallP95Ms: []float64{0, 1500},
		Total:     stats.Totals{Calls: 9, Errors: 1, CallMs: 20, Replicas: 1, CallP50Ms: 9, CallP95Ms: 1500, CallSamples: 3},
	}
	const want = `In the last 20 seconds:
calls            9      █▄
errors           1      ·█
latency mean     20 ms  ▂█
latency p50      9 ms   ·█
latency p95      1.5 s  ·█
replicas mean    1      ██
cold starts      0      ··
cold start mean  -      ··

An error is a call that got a 5xx status or no response; 4xx responses are not counted.

Percentiles cover 3 of 9 calls and 0 of 0 cold starts.
The others were recorded by an older release, or their histograms did not fit in QUEUE_STATS_BYTES.
`
	var out strings.Builder
	if err := printHistory(&out, h); err != nil || out.String() != want {
		t.Errorf("got %v and\n%s\nwant\n%s", err, &out, want)
	}
}

func TestPrintSavings(t *testing.T) {
	s := stats.Savings{
		Text:  "Summary.",
		Basis: "First. Second.",
		Functions: []stats.Saving{
			{Name: "new", Asleep: 1, ReplicasAtStart: 2},
			{
				Name: "api", Asleep: 0.85, Replicas: 0.15, ReplicasAtStart: 1,
				Resources: stats.Resources{Memory: 170e6, Cores: 0.02, Source: stats.SourceMeasured},
			},
		},
	}
	const want = `Summary.

FUNCTION  ASLEEP  AVG REPLICAS  MEMORY SAVED  CORES SAVED  SOURCE    BASELINE REPLICAS
api       85 %    0.15          170 MB        0.02         measured  1
new       100 %   0             -             -            unknown   2

First.
Second.
`
	var out strings.Builder
	if err := printSavings(&out, s); err != nil || out.String() != want {
		t.Errorf("got %v and\n%s\nwant\n%s", err, &out, want)
	}
}
