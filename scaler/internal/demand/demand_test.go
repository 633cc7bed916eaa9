package demand_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/shared/wire"
)

var startTime = time.Unix(1000, 0)

type testReport struct {
	sequence    uint64
	full        bool
	part, parts uint32
	inFlight    map[string]uint32
	incarnation string
	delayBefore time.Duration
}

func (r testReport) toWire() *wire.LoadReport {
	incarnation := r.incarnation
	if incarnation == "" {
		incarnation = "one"
	}
	m := &wire.LoadReport{
		Edge:        "edge-0",
		Incarnation: incarnation,
		Epoch:       4,
		Sequence:    r.sequence,
		Full:        r.full,
		Part:        r.part,
		Parts:       r.parts,
	}
	for name, n := range r.inFlight {
		m.Functions = append(m.Functions, &wire.FunctionLoad{Function: name, InFlight: n})
	}
	return m
}

func TestLoadsHandleLostAndReorderedReports(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		reports        []testReport
		wantInFlight   map[string]int
		wantFullReport bool
	}{
		"a change of one function leaves the others": {
			reports: []testReport{
				{sequence: 1, inFlight: map[string]uint32{"a": 1, "b": 2}}, {sequence: 2, inFlight: map[string]uint32{"a": 3}},
			},
			wantInFlight: map[string]int{"a": 3, "b": 2},
		},
		"an older report is ignored": {
			reports: []testReport{
				{sequence: 2, inFlight: map[string]uint32{"a": 3}}, {sequence: 1, inFlight: map[string]uint32{"a": 1, "b": 2}},
			},
			wantInFlight: map[string]int{"a": 3},
		},
		"a full report clears functions that it omits": {
			reports: []testReport{
				{sequence: 1, inFlight: map[string]uint32{"a": 1}},
				{sequence: 2, full: true, parts: 1, inFlight: map[string]uint32{"b": 1}},
			},
			wantInFlight: map[string]int{"b": 1}, wantFullReport: true,
		},
		"a full report is complete once all its parts have arrived": {
			reports: []testReport{
				{sequence: 1, inFlight: map[string]uint32{"old": 1}},
				{sequence: 2, full: true, part: 0, parts: 2, inFlight: map[string]uint32{"a": 1}},
				{sequence: 3, full: true, part: 1, parts: 2, inFlight: map[string]uint32{"b": 1}},
			},
			wantInFlight: map[string]int{"a": 1, "b": 1}, wantFullReport: true,
		},
		"parts may share one sequence": {
			reports: []testReport{
				{sequence: 2, full: true, part: 0, parts: 2, inFlight: map[string]uint32{"a": 1}},
				{sequence: 2, full: true, part: 1, parts: 2, inFlight: map[string]uint32{"b": 1}},
			},
			wantInFlight: map[string]int{"a": 1, "b": 1}, wantFullReport: true,
		},
		"a lost part keeps earlier entries": {
			reports: []testReport{
				{sequence: 1, inFlight: map[string]uint32{"old": 1}},
				{sequence: 2, full: true, part: 0, parts: 3, inFlight: map[string]uint32{"a": 1}},
				{sequence: 4, full: true, part: 2, parts: 3, inFlight: map[string]uint32{"c": 1}},
			},
			wantInFlight: map[string]int{"old": 1, "a": 1, "c": 1},
		},
		"a full report without its first part is incomplete": {
			reports: []testReport{
				{sequence: 1, inFlight: map[string]uint32{"old": 1}},
				{sequence: 3, full: true, part: 1, parts: 2, inFlight: map[string]uint32{"b": 1}},
			},
			wantInFlight: map[string]int{"old": 1, "b": 1},
		},
		"a change between the parts survives": {
			reports: []testReport{
				{sequence: 1, full: true, part: 0, parts: 2, inFlight: map[string]uint32{"a": 1}},
				{sequence: 2, inFlight: map[string]uint32{"c": 7}},
				{sequence: 3, full: true, part: 1, parts: 2, inFlight: map[string]uint32{"b": 1}},
			},
			wantInFlight: map[string]int{"a": 1, "b": 1, "c": 7}, wantFullReport: true,
		},
		"a new incarnation adds to a recently active one": {
			reports: []testReport{
				{sequence: 9, inFlight: map[string]uint32{"a": 1}},
				{sequence: 1, incarnation: "two", delayBefore: time.Second, inFlight: map[string]uint32{"a": 2}},
			},
			wantInFlight: map[string]int{"a": 3},
		},
		"a new incarnation replaces one that has been silent": {
			reports: []testReport{
				{sequence: 9, inFlight: map[string]uint32{"a": 1}},
				{sequence: 1, incarnation: "two", delayBefore: 4 * time.Second, inFlight: map[string]uint32{"a": 2}},
			},
			wantInFlight: map[string]int{"a": 2},
		},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			loads := demand.NewLoads()
			now := startTime
			for _, r := range test.reports {
				now = now.Add(r.delayBefore)
				loads.Apply(now, r.toWire())
				loads.Apply(now, r.toWire()) // duplicate
			}
			sums := loads.ByFunction()
			for name, want := range test.wantInFlight {
				if sums[name].InFlight != want {
					t.Errorf("%s has %d in flight, want %d", name, sums[name].InFlight, want)
				}
			}
			for name, sum := range sums {
				if sum.InFlight != test.wantInFlight[name] {
					t.Errorf("%s has %d in flight, want %d", name, sum.InFlight, test.wantInFlight[name])
				}
			}
			edges := loads.Edges()
			if got := edges[len(edges)-1]; got.HasFullReport != test.wantFullReport || got.Epoch != 4 ||
				!got.ReceivedAt.Equal(now) {
				t.Errorf("edge status is %+v", got)
			}
		})
	}
}

func TestAgesAreConvertedToLocalTime(t *testing.T) {
	t.Parallel()
	loads := demand.NewLoads()
	apply := func(sequence uint64, f *wire.FunctionLoad) {
		f.Function = "a"
		loads.Apply(startTime, &wire.LoadReport{Edge: "e", Sequence: sequence, Functions: []*wire.FunctionLoad{f}})
	}
	apply(1, &wire.FunctionLoad{})
	if lastActiveAt := loads.ByFunction()["a"].LastActiveAt; !lastActiveAt.IsZero() {
		t.Errorf("never active, and last is %v", lastActiveAt)
	}
	apply(2, &wire.FunctionLoad{HasBeenActive: true, AgeMs: 3000})
	if lastActiveAt := loads.ByFunction()["a"].LastActiveAt; !lastActiveAt.Equal(startTime.Add(-3 * time.Second)) {
		t.Errorf("last is %v", lastActiveAt)
	}
	apply(3, &wire.FunctionLoad{Streams: 1, AgeMs: 3000, HasBeenActive: true})
	if lastActiveAt := loads.ByFunction()["a"].LastActiveAt; !lastActiveAt.Equal(startTime) {
		t.Errorf("with an open stream, last is %v", lastActiveAt)
	}
	apply(4, &wire.FunctionLoad{HasBeenActive: true, AgeMs: 1 << 63})
	if lastActiveAt := loads.ByFunction()["a"].LastActiveAt; !lastActiveAt.Equal(startTime) {
		t.Errorf("an older age moved last to %v", lastActiveAt)
	}
}

func TestPruneRemovesSilentEdgesWithoutSession(t *testing.T) {
	t.Parallel()
	loads := demand.NewLoads()
	loads.Apply(startTime, testReport{sequence: 1, inFlight: map[string]uint32{"a": 1}}.toWire())
	noneLive := func(demand.Edge) bool { return false }
	allKnown := func(string) bool { return true }
	loads.Prune(startTime.Add(5*time.Second), noneLive, allKnown)
	if loads.ByFunction()["a"].InFlight != 1 {
		t.Error("forgotten too early")
	}
	loads.Prune(startTime.Add(time.Hour), func(demand.Edge) bool { return true }, allKnown)
	if loads.ByFunction()["a"].InFlight != 1 {
		t.Error("forgotten although its session lives")
	}
	loads.Prune(startTime.Add(time.Hour), noneLive, allKnown)
	if sum := loads.ByFunction()["a"]; sum.InFlight != 0 || sum.LastActiveAt.IsZero() {
		t.Errorf("%+v: its load should be gone, its activity not", sum)
	}
	loads.Prune(startTime, noneLive, func(string) bool { return false })
	if len(loads.ByFunction()) != 0 {
		t.Error("a function nobody knows is remembered")
	}
}

func TestDrainReports(t *testing.T) {
	t.Parallel()
	loads := demand.NewLoads()
	loads.Apply(startTime, &wire.LoadReport{
		Edge:        "e",
		Incarnation: "1",
		Sequence:    1,
		Functions: []*wire.FunctionLoad{{
			Function: "a", Draining: []*wire.DrainReport{{Replica: "a-1", Version: &wire.Version{Epoch: 1, Seq: 9}, Open: 2}},
		}},
	})
	edge := demand.Edge{Name: "e", Incarnation: "1"}
	if report := loads.DrainReport(edge, "a", "a-1"); report.GetOpen() != 2 || report.GetVersion().GetSeq() != 9 {
		t.Errorf("DrainReport(a-1) = %v, want 2 open calls at sequence 9", report)
	}
	for _, unreported := range [][2]string{{"a", "a-2"}, {"b", "a-1"}} {
		if loads.DrainReport(edge, unreported[0], unreported[1]) != nil {
			t.Errorf("%v was never reported", unreported)
		}
	}
}

func demandReport(term, sequence uint64, full bool, functions map[string]uint64) *wire.DemandReport {
	m := &wire.DemandReport{Term: term, Sequence: sequence, Full: full, Parts: 1}
	for name, n := range functions {
		m.Functions = append(m.Functions, &wire.FunctionDemand{Function: name, Queued: n})
	}
	return m
}

func TestDemandFollowsTheNewestLeader(t *testing.T) {
	t.Parallel()
	q := demand.NewQueueDemand()
	expectQueued := func(stepName string, want map[string]uint64) {
		t.Helper()
		got := q.ByFunction()
		for name, n := range want {
			if got[name].Queued != n {
				t.Errorf("%s: %s has %d queued, want %d", stepName, name, got[name].Queued, n)
			}
		}
		if len(got) != len(want) {
			t.Errorf("%s: %v, want %v", stepName, got, want)
		}
	}
	q.Apply(startTime, demandReport(1, 5, false, map[string]uint64{"a": 1, "b": 1}))
	if q.HasFullReport() {
		t.Error("complete after only a partial report")
	}
	q.Apply(startTime, demandReport(1, 4, false, map[string]uint64{"a": 9}))
	expectQueued("an older report", map[string]uint64{"a": 1, "b": 1})
	q.Apply(startTime, demandReport(2, 1, false, map[string]uint64{"a": 2}))
	expectQueued("a new leader's change leaves what the old one said", map[string]uint64{"a": 2, "b": 1})
	q.Apply(startTime, demandReport(1, 6, true, map[string]uint64{"z": 1}))
	expectQueued("the old leader's reports are ignored", map[string]uint64{"a": 2, "b": 1})
	q.Apply(startTime, demandReport(2, 2, true, map[string]uint64{"a": 3}))
	expectQueued("a full report from the new leader", map[string]uint64{"a": 3})
	if !q.HasFullReport() {
		t.Error("not complete after a full report")
	}
	later := startTime.Add(time.Minute)
	q.Apply(later.Add(time.Second), demandReport(2, 3, false, map[string]uint64{"new": 1}))
	q.ApplySnapshot(later, later.Add(2*time.Second), demandReport(2, 0, true, map[string]uint64{"c": 1, "new": 7}))
	expectQueued("a snapshot replaces entries from before its request", map[string]uint64{"c": 1, "new": 1})
	q.ApplySnapshot(later, later, demandReport(1, 0, true, nil))
	expectQueued("a snapshot from an old leader", map[string]uint64{"c": 1, "new": 1})
}

func TestNextAttemptIsConvertedToLocalTime(t *testing.T) {
	t.Parallel()
	q := demand.NewQueueDemand()
	q.Apply(startTime, &wire.DemandReport{
		Term:     1,
		Sequence: 1,
		Functions: []*wire.FunctionDemand{
			{Function: "a", Waiting: 1, HasNextTry: true, NextTryInMs: 1500}, {Function: "b", Waiting: 1},
		},
	})
	if next := q.ByFunction()["a"].NextAttemptAt; !next.Equal(startTime.Add(1500 * time.Millisecond)) {
		t.Errorf("next attempt at %v", next)
	}
	if !q.ByFunction()["b"].NextAttemptAt.IsZero() {
		t.Error("got a next attempt, but none was reported")
	}
}

// Whatever reports were lost or reordered, one complete full report makes the sums correct.
func TestAnyHistoryConvergesWithAFullReport(t *testing.T) {
	t.Parallel()
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 1))
		actualInFlight := map[string]uint32{}
		var reports []*wire.LoadReport
		for sequence := uint64(1); sequence <= 30; sequence++ {
			name := string(rune('a' + random.IntN(6)))
			actualInFlight[name] = uint32(random.IntN(3))
			r := testReport{sequence: sequence, inFlight: map[string]uint32{name: actualInFlight[name]}}
			if random.IntN(5) == 0 {
				r.full = true
				r.parts = 1
				r.inFlight = actualInFlight
			}
			reports = append(reports, r.toWire())
		}
		random.Shuffle(len(reports), func(i, j int) { reports[i], reports[j] = reports[j], reports[i] })
		loads := demand.NewLoads()
		for _, r := range reports {
			if random.IntN(4) > 0 {
				loads.Apply(startTime, r)
			}
		}
		loads.Apply(startTime, testReport{sequence: 31, full: true, parts: 1, inFlight: actualInFlight}.toWire())
		for name, sum := range loads.ByFunction() {
			if sum.InFlight != int(actualInFlight[name]) {
				t.Fatalf("seed %d: %s has %d, want %d", seed, name, sum.InFlight, actualInFlight[name])
			}
		}
	}
}
