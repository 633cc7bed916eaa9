package httpapi

import (
	"context"
	"encoding/json"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	statsfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/stats"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/api/stats"
	"github.com/slimfaas/slimfaas/shared/util/histogram"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// statsQueue is a leader with statistics. Its clock is far ahead, so responses do not depend on the real time.
type statsQueue struct {
	emptyQueue
	t       *testing.T
	machine *fsm.Machine
	index   uint64
	nowMs   int64
}

func newStatsQueue(t *testing.T) *statsQueue {
	return &statsQueue{t: t, machine: fsm.New(statsfsm.Kind), nowMs: 4e12}
}

func (q *statsQueue) ReadState(_ context.Context, read func(*fsm.Machine)) error {
	read(q.machine)
	return nil
}

// report applies a report with one call and one cold start of each duration.
func (q *statsQueue) report(function string, keepHistograms bool, durations ...time.Duration) {
	q.index++
	report := &wire.StatsReport{Sender: q.index % 3, Sequence: q.index, CapacityBytes: 1 << 30, KeepHistograms: keepHistograms}
	for _, d := range durations {
		var h histogram.Histogram
		h[histogram.BucketOf(d)]++
		calls := &wire.StatsCalls{Calls: 1, Seconds: float32(d.Seconds()), Durations: h.Encode()}
		report.Entries = append(report.Entries,
			&wire.StatsEntry{Function: function, What: &wire.StatsEntry_Calls{Calls: calls}},
			&wire.StatsEntry{Function: function, What: &wire.StatsEntry_WakeSeconds{WakeSeconds: 3 * calls.GetSeconds()}})
	}
	body, err := proto.Marshal(report)
	if err != nil {
		q.t.Fatal(err)
	}
	q.machine.Apply(q.index, raftcmd.Batch{
		NowUnixMs: q.nowMs,
		Commands:  []raftcmd.Command{raftcmd.KindCommand{Kind: statsfsm.Kind.Number, Body: body}},
	})
}

func (q *statsQueue) history(query string) (h stats.History, body string) {
	resp, err := Serve(q.t.Context(), q,
		&wire.AskRequest{Method: "GET", Route: []byte("/history"), Query: []byte(query), Operator: true})
	if err != nil || resp.GetStatus() != 200 || json.Unmarshal(resp.GetBody(), &h) != nil {
		q.t.Fatalf("GET /history?%s: %v, %v", query, resp, err)
	}
	return h, string(resp.GetBody())
}

// checkPercentiles compares the p50 and p95 of calls and of cold starts, which take three times as long, with
// the exact values.
func checkPercentiles(t *testing.T, label string, durations []time.Duration, gotMs [4]float64) {
	t.Helper()
	slices.Sort(durations)
	var wantMs [4]float64
	for i, percent := range []int{50, 95} {
		if len(durations) > 0 {
			wantMs[i] = 1000 * durations[(len(durations)*percent+99)/100-1].Seconds()
			wantMs[i+2] = 3 * wantMs[i]
		}
	}
	for i, want := range wantMs {
		if math.Abs(gotMs[i]-want) > histogram.RelativeError*want {
			t.Fatalf("%s: the percentiles are %v, want %v", label, gotMs, wantMs)
		}
	}
}

func TestPercentilesAcrossSendersFunctionsAndSteps(t *testing.T) {
	random, q := rand.New(rand.NewPCG(5, 6)), newStatsQueue(t)
	durationsAt := map[int64][]time.Duration{}
	for range 600 { // about nine days, so the oldest reports expire
		q.nowMs += random.Int64N([]int64{5000, 60_000, 8_000_000}[random.IntN(3)])
		median := math.Pow(10_000, random.Float64()) * float64(time.Millisecond)
		durations := make([]time.Duration, 1+random.IntN(5))
		for i := range durations {
			durations[i] = time.Duration(median * (0.5 + random.Float64()))
		}
		q.report([]string{"a", "b"}[random.IntN(2)], true, durations...)
		durationsAt[q.nowMs] = append(durationsAt[q.nowMs], durations...)
	}
	for query, r := range map[string]statsfsm.Range{
		"": statsfsm.Hour, "step=70": statsfsm.Hour, "step=3600": statsfsm.Hour,
		"range=week": statsfsm.Week, "range=week&step=10800": statsfsm.Week,
	} {
		h, _ := q.history(query)
		steps := make([][]time.Duration, len(h.Calls))
		for atMs, durations := range durationsAt {
			if atMs >= r.StartMs(q.nowMs) {
				steps[(atMs-h.From)/h.Step] = append(steps[(atMs-h.From)/h.Step], durations...)
			}
		}
		for i, durations := range steps {
			checkPercentiles(t, query, durations, [4]float64{h.CallP50Ms[i], h.CallP95Ms[i], h.WakeP50Ms[i], h.WakeP95Ms[i]})
			if h.Calls[i] != uint64(len(durations)) {
				t.Fatalf("%s: step %d has %d calls, want %d", query, i, h.Calls[i], len(durations))
			}
		}
		all, total := slices.Concat(steps...), h.Total
		checkPercentiles(t, query, all, [4]float64{total.CallP50Ms, total.CallP95Ms, total.WakeP50Ms, total.WakeP95Ms})
		if h.From%h.Step != 0 || total.CallSamples != uint64(len(all)) || total.WakeSamples != uint64(len(all)) {
			t.Errorf("%s: from %d in steps of %d, %+v; want %d samples", query, h.From, h.Step, total, len(all))
		}
	}
}

func TestPercentilesAreAbsentWithoutHistograms(t *testing.T) {
	q := newStatsQueue(t)
	q.report("a", false, time.Minute)
	h, body := q.history("")
	if h.Total.CallMs != 60_000 || strings.Contains(body, "P50") || strings.Contains(body, "P95") ||
		strings.Contains(body, "Samples") {
		t.Errorf("without histograms: %s", body)
	}
	q.report("a", true, time.Second)
	h, _ = q.history("")
	total := h.Total
	checkPercentiles(t, "one of two calls", []time.Duration{time.Second},
		[4]float64{total.CallP50Ms, total.CallP95Ms, total.WakeP50Ms, total.WakeP95Ms})
	if total.Calls != 2 || total.CallSamples != 1 || total.WakeSamples != 1 {
		t.Errorf("with a histogram for one of two calls: %+v", total)
	}
}
