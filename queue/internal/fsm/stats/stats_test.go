package stats

import (
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	minuteMs = 60_000
	hourMs   = 60 * minuteMs
)

// fixture holds an fsm.Machine and the records that the machine has written. The machine's only kind is this package's
// Kind, whose state is the embedded State.
type fixture struct {
	*State
	t               *testing.T
	machine         *fsm.Machine
	entryIndex      uint64
	nowMs, maxBytes int64
	records         map[string][]byte
	keepsHistograms bool // whether reports have version 2
}

func newFixture(t *testing.T) *fixture {
	m := fsm.New(Kind)
	return &fixture{
		State:    fsm.StateOf[*State](m),
		t:        t,
		machine:  m,
		nowMs:    18e11 + 1234,
		maxBytes: 1 << 30,
		records:  map[string][]byte{},
	}
}

// report applies the entries as a new report. sender identifies either an edge process or one scaler's term as leader.
func (fx *fixture) report(sender uint64, entries ...*wire.StatsEntry) fsm.Result {
	return fx.apply(&wire.StatsReport{Sender: sender, Sequence: fx.entryIndex + 1, Entries: entries})
}

func (fx *fixture) apply(report *wire.StatsReport) fsm.Result {
	report.CapacityBytes = fx.maxBytes
	report.KeepHistograms = fx.keepsHistograms
	body, err := proto.Marshal(report)
	if err != nil {
		fx.t.Fatal(err)
	}
	fx.entryIndex++
	results, _, ops := fx.machine.Apply(fx.entryIndex, raftcmd.Batch{
		NowUnixMs: fx.nowMs,
		Commands:  []raftcmd.Command{raftcmd.KindCommand{Kind: Kind.Number, Body: body}},
	})
	// Mirror the store. The first byte of a key is the kind's number, and a nil value deletes the record.
	for _, op := range ops {
		if op.Bucket == fsm.BucketKindRecords && op.Value == nil {
			delete(fx.records, string(op.Key[1:]))
		} else if op.Bucket == fsm.BucketKindRecords {
			fx.records[string(op.Key[1:])] = op.Value
		}
	}
	return results[0]
}

// reloadState returns the state that a restarted node would load from the records.
func (fx *fixture) reloadState() *State {
	s := newState()
	for _, key := range slices.Sorted(maps.Keys(fx.records)) {
		if err := s.Load([]byte(key), fx.records[key]); err != nil {
			fx.t.Fatal(err)
		}
	}
	return s
}

// total sums a function's statistics over all steps (time buckets) of r, the last hour or week. An empty name
// selects all functions.
func (fx *fixture) total(name string, r Range) (total Sums) {
	steps, _ := fx.SumsPerStep(name, r, fx.nowMs)
	for _, s := range steps {
		total.Add(s)
	}
	return total
}

// observedAndAwakeMs returns how long a function was observed by a scaler in the last week, and for how much
// of that time it had replicas. An empty name sums all existing functions.
func (fx *fixture) observedAndAwakeMs(name string) (observedMs, awakeMs int64) {
	for _, s := range fx.SleepSummaries(name, Week, fx.nowMs) {
		for _, span := range s.ObservedIntervals {
			observedMs += span[1] - span[0]
		}
		awakeMs += s.AwakeMs
	}
	return observedMs, awakeMs
}

// termStartEntry returns the entry with which a scaler announces that it has become the leader, and which
// functions exist.
func termStartEntry(names ...string) *wire.StatsEntry {
	b := &wire.StatsBeginning{}
	for _, name := range names {
		b.Functions = append(b.Functions, crc32.ChecksumIEEE([]byte(name)))
	}
	return &wire.StatsEntry{What: &wire.StatsEntry_Begins{Begins: b}}
}

// termEndEntry returns the entry with which a scaler announces that it has stopped leading.
func termEndEntry() *wire.StatsEntry {
	return &wire.StatsEntry{What: &wire.StatsEntry_Ends{Ends: true}}
}

func deletionEntry(name string) *wire.StatsEntry {
	return &wire.StatsEntry{Function: name, What: &wire.StatsEntry_Gone{Gone: true}}
}

func replicaCountEntry(name string, replicas uint32) *wire.StatsEntry {
	return &wire.StatsEntry{Function: name, What: &wire.StatsEntry_Level{Level: &wire.StatsLevel{Replicas: replicas}}}
}

// callsEntry returns an entry that reports n calls, which took the given number of seconds in total.
func callsEntry(name string, n uint32, seconds float32) *wire.StatsEntry {
	sums := &wire.StatsCalls{Calls: n, Seconds: seconds}
	return &wire.StatsEntry{Function: name, What: &wire.StatsEntry_Calls{Calls: sums}}
}

// The totals of each step (time bucket) must match a model that keeps every event and recomputes each step
// from scratch.
func TestStepsMatchEventModel(t *testing.T) {
	testkit.SkipUnderRace(t)
	// An event has the given replicas during [from, to), in Unix milliseconds. Its calls occur at from.
	type event struct{ from, to, replicas, calls int64 }
	for seed := range uint64(20) {
		random, fx := rand.New(rand.NewPCG(seed, 1)), newFixture(t)
		fx.report(1, termStartEntry("f"))
		var events []event
		for range 60 {
			e := event{from: fx.nowMs, replicas: random.Int64N(4), calls: random.Int64N(9)}
			fx.report(1, replicaCountEntry("f", uint32(e.replicas)))
			fx.report(2, callsEntry("f", uint32(e.calls), 0))
			fx.nowMs += 1 + random.Int64N([]int64{5000, minuteMs, 10 * minuteMs, 30 * hourMs}[random.IntN(4)])
			e.to = fx.nowMs
			events = append(events, e)
		}
		for r := range numRanges {
			want := make([]Sums, r.stepCount())
			var awakeMs int64
			for i := range want {
				from := r.StartMs(fx.nowMs) + int64(i)*r.StepMs()
				for _, e := range events {
					ms := max(0, min(e.to, from+r.StepMs())-max(e.from, from))
					want[i].ReplicaMs += e.replicas * ms
					awakeMs += min(e.replicas, 1) * ms
					if e.from >= from && e.from < from+r.StepMs() {
						want[i].Calls += uint64(e.calls)
					}
				}
			}
			for stateName, s := range map[string]*State{"running": fx.State, "loaded": fx.reloadState()} {
				if got, _ := s.SumsPerStep("", r, fx.nowMs); !slices.Equal(got, want) {
					t.Fatalf("seed %d, %v, %s: steps\n%v, want\n%v", seed, r, stateName, got, want)
				}
				if got := s.SleepSummaries("f", r, fx.nowMs)[0].AwakeMs; got != awakeMs {
					t.Fatalf("seed %d, %v, %s: awake for %d ms, want %d", seed, r, stateName, got, awakeMs)
				}
			}
		}
	}
}

// applyRandomReport applies the same random report, which may have extreme values, to each fixture.
func applyRandomReport(random *rand.Rand, fixtures ...*fixture) *wire.StatsEntry {
	name := fmt.Sprint(random.IntN(6))
	entry := []*wire.StatsEntry{
		termStartEntry(name, "1"), termEndEntry(), deletionEntry(name), replicaCountEntry(name, 0),
		replicaCountEntry(name, 2),
		replicaCountEntry(name, math.MaxUint32),
		callsEntry(name, math.MaxUint32, float32(math.NaN())), timedCallsEntry(name, time.Second/2),
		wakeEntry(name, 0.25), wakeEntry(name, float32(math.Inf(1))), {},
	}[random.IntN(11)]
	// AtMs counts from the report's NowMs, which is 0 here: from two minutes ago to one second in the
	// future.
	entry.AtMs = 1000 - random.Int64N(2*minuteMs)
	sender, gapMs, maxBytes := random.Uint64N(2), random.Int64N(hourMs), random.Int64N(60)*pageBytes
	for _, fx := range fixtures {
		fx.nowMs = fx.nowMs + gapMs
		fx.maxBytes = maxBytes
		fx.report(sender, entry)
	}
	return entry
}

func TestNodesAgreeAfterRandomReportsAndRestarts(t *testing.T) {
	random, a, b := rand.New(rand.NewPCG(7, 7)), newFixture(t), newFixture(t)
	for i := range 1500 {
		a.keepsHistograms = random.IntN(4) > 0
		b.keepsHistograms = a.keepsHistograms
		entry := applyRandomReport(random, a, b)
		*b.State = *b.reloadState()
		if !reflect.DeepEqual(a.records, b.records) {
			t.Fatalf("the records of the two nodes differ after entry %d: %v", i, entry)
		}
		if got, want := b.MemoryBytes(), a.MemoryBytes(); got != want {
			t.Fatalf("after entry %d (%v): MemoryBytes() of the restarted node = %d, want %d", i, entry, got, want)
		}
		total := a.total("", Hour)
		if total.ReplicaMs < 0 {
			t.Fatalf("ReplicaMs after entry %d = %d, want at least 0", i, total.ReplicaMs)
		}
		if math.IsNaN(total.CallSeconds) {
			t.Fatalf("CallSeconds after entry %d = NaN, want a number", i)
		}
	}
}

func TestDuplicateReportIsCountedOnce(t *testing.T) {
	fx := newFixture(t)
	report := &wire.StatsReport{Sender: 9, Sequence: 1, Entries: []*wire.StatsEntry{callsEntry("f", 3, 1)}}
	fx.apply(report)
	if result := fx.apply(report); !result.IsDuplicate {
		t.Errorf("result of the repeated report = %+v, want a duplicate", result)
	}
	if got := fx.total("f", Hour).Calls; got != 3 {
		t.Errorf("calls in the last hour = %d, want 3", got)
	}
}

func TestObservedTimeAcrossScalerChanges(t *testing.T) {
	for name, c := range map[string]struct {
		endsGracefully        bool
		gapMs, wantObservedMs int64
	}{
		"graceful handover":                {true, 5000, 2*hourMs + 5000},
		"the leader is killed":             {false, 9000, 2*hourMs + 9000},
		"all scalers are stopped for days": {true, 60 * hourMs, 2 * hourMs},
	} {
		fx := newFixture(t)
		fx.report(1, termStartEntry("f", "old"), replicaCountEntry("f", 1), replicaCountEntry("old", 1))
		fx.nowMs += hourMs
		if c.endsGracefully {
			fx.report(1, termEndEntry())
		}
		fx.nowMs += c.gapMs
		fx.report(2, termStartEntry("f"), replicaCountEntry("f", 1))
		lateTermStart := termStartEntry()
		lateTermStart.AtMs = -1000 // one second before the report, and so before the second scaler's term
		if result := fx.report(1, lateTermStart, replicaCountEntry("f", 0), termEndEntry()); result.Code != fsm.Stale {
			t.Errorf("%s: result of the previous scaler's report = %+v, want code Stale", name, result)
		}
		fx.nowMs += hourMs
		observedMs, awakeMs := fx.observedAndAwakeMs("")
		if observedMs != c.wantObservedMs {
			t.Errorf("%s: observed for %d ms, want %d", name, observedMs, c.wantObservedMs)
		}
		if awakeMs != c.wantObservedMs {
			t.Errorf("%s: awake for %d ms, want %d", name, awakeMs, c.wantObservedMs)
		}
	}
}

func TestDeletedFunctionIsNotObservedAndExpires(t *testing.T) {
	fx := newFixture(t)
	fx.report(1, termStartEntry())
	for _, entry := range []*wire.StatsEntry{replicaCountEntry("f", 1), deletionEntry("f"), replicaCountEntry("f", 0)} {
		fx.report(1, entry)
		fx.nowMs += hourMs
	}
	observedMs, awakeMs := fx.observedAndAwakeMs("f")
	if observedMs != 2*hourMs {
		t.Errorf("observed for %d ms, want %d", observedMs, 2*hourMs)
	}
	if awakeMs != hourMs {
		t.Errorf("awake for %d ms, want %d", awakeMs, hourMs)
	}
	fx.report(1, deletionEntry("f"))
	fx.nowMs += 8 * 24 * hourMs
	fx.report(1, termEndEntry())
	if fx.HasFunction("f") {
		t.Error("the function is still known eight days after its deletion")
	}
	if len(fx.records) != 1 {
		t.Errorf("%d records are left, want only the metadata record", len(fx.records))
	}
}

func TestHundredBusyFunctionsFitInFourMiB(t *testing.T) {
	testkit.SkipUnderRace(t)
	fx := newFixture(t)
	fx.report(1, termStartEntry())
	for day := range uint32(4) {
		var entries []*wire.StatsEntry
		for i := range 100 {
			entries = append(entries, replicaCountEntry(fmt.Sprintf("%063d", i), 1+day))
		}
		fx.nowMs += 4*24*hourMs + minuteMs
		fx.report(1, entries...)
	}
	storedBytes := 0
	for key, value := range fx.records {
		storedBytes += len(key) + len(value)
	}
	heapBytes := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	heapBefore := heapBytes()
	s := fx.reloadState()
	memoryBytes := heapBytes() - heapBefore
	t.Logf("%d bytes of records, %d of memory", storedBytes, memoryBytes)
	// Each of the 100 functions has 1368 steps (360 for the hour and 1008 for the week) of 28 bytes.
	if want := 100 * 1368 * 28; storedBytes < want {
		t.Errorf("the records take %d bytes, want at least %d for all steps", storedBytes, want)
	}
	if storedBytes > 4<<20 {
		t.Errorf("the records take %d bytes, want at most 4 MiB", storedBytes)
	}
	if memoryBytes > 4<<20 {
		t.Errorf("the state takes %d bytes of heap, want at most 4 MiB", memoryBytes)
	}
	if got, want := s.MemoryBytes(), fx.MemoryBytes(); got != want {
		t.Errorf("MemoryBytes() of the reloaded state = %d, want %d", got, want)
	}
	runtime.KeepAlive(fx)
}

func TestOldestStepsAreDroppedAtSizeLimit(t *testing.T) {
	fx := newFixture(t)
	fx.report(1, termStartEntry(), replicaCountEntry("f", 1))
	// A page, which takes pageBytes, is a group of consecutive steps. 30 pages hold only part of the 100
	// hours.
	fx.nowMs = fx.nowMs + 100*hourMs
	fx.maxBytes = 30 * pageBytes
	fx.report(1, replicaCountEntry("f", 2), callsEntry("f", 5, 1))
	observedMs, awakeMs := fx.observedAndAwakeMs("f")
	if fx.MemoryBytes() > fx.maxBytes {
		t.Errorf("MemoryBytes() = %d, want at most %d", fx.MemoryBytes(), fx.maxBytes)
	}
	if observedMs < 20*hourMs || observedMs > 30*hourMs {
		t.Errorf("observed for %d ms, want %d to %d", observedMs, 20*hourMs, 30*hourMs)
	}
	if awakeMs != observedMs {
		t.Errorf("awake for %d ms, want all of the observed %d", awakeMs, observedMs)
	}
	if got := fx.total("f", Hour).Calls; got != 5 {
		t.Errorf("calls in the last hour = %d, want 5", got)
	}
	fx.maxBytes = 0
	fx.report(1)
	if len(fx.records) > 0 {
		t.Errorf("%d records remain with a size limit of 0, want none", len(fx.records))
	}
	if !fx.IsEmpty() {
		t.Error("IsEmpty() with a size limit of 0 = false, want true")
	}
}

func TestMeasuredUsageIsAveragedAndResourceRequestsAreReplaced(t *testing.T) {
	usage := func(bytes, samples int64, fromResourceRequests bool) *wire.StatsUse {
		return &wire.StatsUse{Bytes: &wire.StatsMean{Value: bytes, Samples: samples}, Requested: fromResourceRequests}
	}
	// Each case holds the old usage, the new measurement and the expected result.
	for _, c := range [][3]*wire.StatsUse{
		{usage(100, 3, false), usage(200, 1, false), usage(125, 4, false)},
		{usage(100, 3, true), usage(200, 1, true), usage(200, 1, true)},
		{usage(100, maxSamples, false), usage(300, math.MaxInt64, false), usage(200, maxSamples, false)},
	} {
		if got := mergeResourceUsage(c[0], c[1]); !proto.Equal(got, c[2]) {
			t.Errorf("mergeResourceUsage(%v, %v) = %v, want %v", c[0], c[1], got, c[2])
		}
	}
}
