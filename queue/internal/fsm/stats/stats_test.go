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

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	minute = 60_000
	hour   = 60 * minute
)

// fixture is a state machine with only the statistics kind, and the records that it has written.
type fixture struct {
	*State
	t             *testing.T
	machine       *fsm.Machine
	index         uint64
	now, maxBytes int64
	records       map[string][]byte
}

func newFixture(t *testing.T) *fixture {
	m := fsm.New(Kind)
	return &fixture{
		State: fsm.StateOf[*State](m), t: t, machine: m, now: 18e11 + 1234, maxBytes: 1 << 30, records: map[string][]byte{},
	}
}

func (fx *fixture) report(sender uint64, entries ...*wire.StatsEntry) fsm.Result {
	return fx.apply(&wire.StatsReport{Sender: sender, Sequence: fx.index + 1, Entries: entries})
}

func (fx *fixture) apply(report *wire.StatsReport) fsm.Result {
	report.Room = fx.maxBytes
	body, err := proto.Marshal(report)
	if err != nil {
		fx.t.Fatal(err)
	}
	fx.index++
	results, _, ops := fx.machine.Apply(fx.index, raftcmd.Batch{
		NowUnixMs: fx.now, Commands: []raftcmd.Command{raftcmd.KindCommand{Kind: Kind.Number, Body: body}},
	})
	for _, op := range ops {
		if op.Bucket == fsm.BucketKind && op.Value == nil {
			delete(fx.records, string(op.Key[1:]))
		} else if op.Bucket == fsm.BucketKind {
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

func (fx *fixture) total(name string, r Range) (total Sums) {
	steps, _ := fx.Steps(name, r, fx.now)
	for _, s := range steps {
		total.Add(s)
	}
	return total
}

// observedAndAwakeMs returns how long a function was observed in the last week, and for how much of that time
// it had replicas.
func (fx *fixture) observedAndAwakeMs(name string) (watched, awake int64) {
	for _, s := range fx.SleepSummaries(name, Week, fx.now) {
		for _, span := range s.Watched {
			watched += span[1] - span[0]
		}
		awake += s.AwakeMs
	}
	return watched, awake
}

func termStartEntry(names ...string) *wire.StatsEntry {
	b := &wire.StatsBeginning{}
	for _, name := range names {
		b.Functions = append(b.Functions, crc32.ChecksumIEEE([]byte(name)))
	}
	return &wire.StatsEntry{What: &wire.StatsEntry_Begins{Begins: b}}
}

func termEndEntry() *wire.StatsEntry {
	return &wire.StatsEntry{What: &wire.StatsEntry_Ends{Ends: true}}
}

func deletionEntry(name string) *wire.StatsEntry {
	return &wire.StatsEntry{Function: name, What: &wire.StatsEntry_Gone{Gone: true}}
}

func levelEntry(name string, replicas uint32) *wire.StatsEntry {
	return &wire.StatsEntry{Function: name, What: &wire.StatsEntry_Level{Level: &wire.StatsLevel{Replicas: replicas}}}
}

func callsEntry(name string, n uint32, seconds float32) *wire.StatsEntry {
	sums := &wire.StatsCalls{Calls: n, Seconds: seconds}
	return &wire.StatsEntry{Function: name, What: &wire.StatsEntry_Calls{Calls: sums}}
}

// The steps must match a model that keeps every event and recomputes each step from scratch.
func TestStepsMatchEventModel(t *testing.T) {
	testkit.Sequential(t)
	type event struct{ from, to, replicas, calls int64 }
	for seed := range uint64(20) {
		random, fx := rand.New(rand.NewPCG(seed, 1)), newFixture(t)
		fx.report(1, termStartEntry("f"))
		var events []event
		for range 60 {
			e := event{from: fx.now, replicas: random.Int64N(4), calls: random.Int64N(9)}
			fx.report(1, levelEntry("f", uint32(e.replicas)))
			fx.report(2, callsEntry("f", uint32(e.calls), 0))
			fx.now += 1 + random.Int64N([]int64{5000, minute, 10 * minute, 30 * hour}[random.IntN(4)])
			e.to = fx.now
			events = append(events, e)
		}
		for r := range numRanges {
			want := make([]Sums, r.stepCount())
			var awake int64
			for i := range want {
				from := r.From(fx.now) + int64(i)*r.Step()
				for _, e := range events {
					ms := max(0, min(e.to, from+r.Step())-max(e.from, from))
					want[i].ReplicaMs += e.replicas * ms
					awake += min(e.replicas, 1) * ms
					if e.from >= from && e.from < from+r.Step() {
						want[i].Calls += uint64(e.calls)
					}
				}
			}
			for what, s := range map[string]*State{"running": fx.State, "loaded": fx.reloadState()} {
				if got, _ := s.Steps("", r, fx.now); !slices.Equal(got, want) {
					t.Fatalf("seed %d, %v, %s: steps\n%v, want\n%v", seed, r, what, got, want)
				}
				if got := s.SleepSummaries("f", r, fx.now)[0].AwakeMs; got != awake {
					t.Fatalf("seed %d, %v, %s: awake for %d ms, want %d", seed, r, what, got, awake)
				}
			}
		}
	}
}

func TestNodesAgreeAfterRandomReportsAndRestarts(t *testing.T) {
	random, a, b := rand.New(rand.NewPCG(7, 7)), newFixture(t), newFixture(t)
	for i := range 1500 {
		name := fmt.Sprint(random.IntN(6))
		entry := []*wire.StatsEntry{
			termStartEntry(name, "1"), termEndEntry(), deletionEntry(name), levelEntry(name, 0), levelEntry(name, 2),
			levelEntry(name, math.MaxUint32),
			callsEntry(name, math.MaxUint32, float32(math.NaN())), callsEntry(name, 1, 0.5), {},
		}[random.IntN(9)]
		entry.AtMs = 1000 - random.Int64N(2*minute)
		sender, pause, maxBytes := random.Uint64N(2), random.Int64N(hour), random.Int64N(60)*pageBytes
		for _, fx := range []*fixture{a, b} {
			fx.now, fx.maxBytes = fx.now+pause, maxBytes
			fx.report(sender, entry)
		}
		*b.State = *b.reloadState()
		if !reflect.DeepEqual(a.records, b.records) || a.Bytes() != b.Bytes() {
			t.Fatalf("the nodes differ after entry %d: %v", i, entry)
		}
		if total := a.total("", Hour); total.ReplicaMs < 0 || math.IsNaN(total.CallSeconds) {
			t.Fatalf("after entry %d: %+v", i, total)
		}
	}
}

func TestDuplicateReportIsCountedOnce(t *testing.T) {
	fx := newFixture(t)
	report := &wire.StatsReport{Sender: 9, Sequence: 1, Entries: []*wire.StatsEntry{callsEntry("f", 3, 1)}}
	fx.apply(report)
	if result := fx.apply(report); !result.Repeated || fx.total("f", Hour).Calls != 3 {
		t.Errorf("%+v, and %+v", result, fx.total("f", Hour))
	}
}

func TestObservedTimeAcrossScalerChanges(t *testing.T) {
	for name, c := range map[string]struct {
		graceful    bool
		pause, want int64
	}{
		"graceful handover":                {true, 5000, 2*hour + 5000},
		"the leader is killed":             {false, 9000, 2*hour + 9000},
		"all scalers are stopped for days": {true, 60 * hour, 2 * hour},
	} {
		fx := newFixture(t)
		fx.report(1, termStartEntry("f", "old"), levelEntry("f", 1), levelEntry("old", 1))
		fx.now += hour
		if c.graceful {
			fx.report(1, termEndEntry())
		}
		fx.now += c.pause
		fx.report(2, termStartEntry("f"), levelEntry("f", 1))
		late := termStartEntry()
		late.AtMs = -1000
		if result := fx.report(1, late, levelEntry("f", 0), termEndEntry()); result.Code != fsm.Stale {
			t.Errorf("%s: the previous scaler's report has the result %+v", name, result)
		}
		fx.now += hour
		if watched, awake := fx.observedAndAwakeMs(""); watched != c.want || awake != c.want {
			t.Errorf("%s: watched for %d ms and awake for %d, want %d", name, watched, awake, c.want)
		}
	}
}

func TestDeletedFunctionIsNotObservedAndExpires(t *testing.T) {
	fx := newFixture(t)
	fx.report(1, termStartEntry())
	for _, entry := range []*wire.StatsEntry{levelEntry("f", 1), deletionEntry("f"), levelEntry("f", 0)} {
		fx.report(1, entry)
		fx.now += hour
	}
	if watched, awake := fx.observedAndAwakeMs("f"); watched != 2*hour || awake != hour {
		t.Errorf("watched for %d ms and awake for %d", watched, awake)
	}
	fx.report(1, deletionEntry("f"))
	fx.now += 8 * 24 * hour
	fx.report(1, termEndEntry())
	if fx.HasFunction("f") || len(fx.records) != 1 {
		t.Errorf("%d records are left", len(fx.records))
	}
}

func TestHundredBusyFunctionsFitInFourMiB(t *testing.T) {
	testkit.Sequential(t)
	fx := newFixture(t)
	fx.report(1, termStartEntry())
	for day := range uint32(4) {
		var entries []*wire.StatsEntry
		for i := range 100 {
			entries = append(entries, levelEntry(fmt.Sprintf("%063d", i), 1+day))
		}
		fx.now += 4*24*hour + minute
		fx.report(1, entries...)
	}
	stored := 0
	for key, value := range fx.records {
		stored += len(key) + len(value)
	}
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	before := heap()
	s := fx.reloadState()
	memory := heap() - before
	t.Logf("%d bytes of records, %d of memory", stored, memory)
	if stored < 100*1368*28 || max(stored, memory) > 4<<20 || s.Bytes() != fx.Bytes() {
		t.Errorf("want all steps, in at most %d bytes", 4<<20)
	}
	runtime.KeepAlive(fx)
}

func TestOldestStepsAreDroppedAtSizeLimit(t *testing.T) {
	fx := newFixture(t)
	fx.report(1, termStartEntry(), levelEntry("f", 1))
	fx.now, fx.maxBytes = fx.now+100*hour, 30*pageBytes
	fx.report(1, levelEntry("f", 2), callsEntry("f", 5, 1))
	watched, awake := fx.observedAndAwakeMs("f")
	if fx.Bytes() > fx.maxBytes || watched < 20*hour || watched > 30*hour || awake != watched ||
		fx.total("f", Hour).Calls != 5 {
		t.Errorf("%d bytes, watched for %d ms, awake for %d, %+v", fx.Bytes(), watched, awake, fx.total("f", Hour))
	}
	fx.maxBytes = 0
	fx.report(1)
	if len(fx.records) > 0 || !fx.IsEmpty() {
		t.Errorf("%d records remain with a size limit of 0", len(fx.records))
	}
}

func TestMeasurementsAreAveragedAndRequestsReplaced(t *testing.T) {
	use := func(bytes, samples int64, requested bool) *wire.StatsUse {
		return &wire.StatsUse{Bytes: &wire.StatsMean{Value: bytes, Samples: samples}, Requested: requested}
	}
	for _, c := range [][3]*wire.StatsUse{
		{use(100, 3, false), use(200, 1, false), use(125, 4, false)},
		{use(100, 3, true), use(200, 1, true), use(200, 1, true)},
		{use(100, maxSamples, false), use(300, math.MaxInt64, false), use(200, maxSamples, false)},
	} {
		if got := mergeUse(c[0], c[1]); !proto.Equal(got, c[2]) {
			t.Errorf("%v and %v make %v", c[0], c[1], got)
		}
	}
}
