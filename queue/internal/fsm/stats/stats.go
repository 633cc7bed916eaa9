// Package stats is the durable kind of statistics: calls, replicas and wakes of each function, as sums in fixed steps.
//
// A step in which a function slept is all zeros, and takes no room. A number of replicas holds until the next one is
// reported. So nothing is written while nothing happens.
package stats

import (
	"hash/crc32"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Kind is the durable kind for statistics. The only command is a wire.StatsReport.
var Kind = fsm.Kind{Number: 2, Name: "stats", Version: 1, New: func() fsm.KindState { return newState() }}

const (
	// maxSenders is how many senders are remembered, so that a repeated report counts once.
	maxSenders = 512
	// maxSpans bounds how often a function may come and go in a week before its oldest times are forgotten.
	maxSpans = 256
	// handover is the longest time between two scalers that counts as watched, in milliseconds.
	handover = 60_000
	// maxSamples is the weight of old measurements, so that a mean follows a new release of a function.
	maxSamples = 1000
	// maxUse bounds bytes and microcores, so that no product with maxSamples overflows.
	maxUse = 1 << 48
)

// State is all statistics.
type State struct {
	books     *wire.StatsBooks
	functions map[string]*function
	byID      map[uint32]*function
	pages     int
	changed   map[record]bool // by the command that is being applied
}

// function is the statistics of one function.
type function struct {
	*wire.StatsFunction
	id    uint32
	pages [ranges][]*page // the oldest first
}

func newState() *State {
	return &State{books: newBooks(), functions: map[string]*function{}, byID: map[uint32]*function{}}
}

func newBooks() *wire.StatsBooks { return &wire.StatsBooks{KeptFrom: make([]int64, ranges)} }

// Empty says that the state has no record.
func (s *State) Empty() bool { return len(s.books.GetSenders()) == 0 }

// Expired implements fsm.KindState. Old steps go with the next report, so an idle queue writes nothing.
func (*State) Expired(int64) []byte { return nil }

// Apply implements fsm.KindState. The result is fsm.Stale where the report has levels of a scaler that has not begun.
func (s *State) Apply(e *fsm.Entry, body []byte) fsm.Result {
	var report wire.StatsReport
	if proto.Unmarshal(body, &report) != nil {
		return fsm.Result{Code: fsm.Invalid, Detail: "the report cannot be read"}
	}
	s.changed = map[record]bool{{table: ofBooks}: true}
	defer s.write(e)
	result := fsm.Result{Code: fsm.OK}
	if report.GetRoom() <= 0 {
		s.forgetAll()
		return result
	}
	result.Repeated = s.repeated(&report)
	if !result.Repeated {
		now := e.NowUnixMs()
		s.forgetOld(now)
		for _, entry := range report.GetEntries() {
			s.take(report.GetSender(), entry, now-min(max(0, report.GetNowMs()-entry.GetAtMs()), Week.length()))
			s.fit(report.GetRoom(), now)
		}
	}
	if report.GetSender() != s.books.GetScaler() && OfScaler(&report) {
		result.Code = fsm.Stale
	}
	return result
}

// OfScaler says whether a report has entries that only a scaler may send.
func OfScaler(report *wire.StatsReport) bool {
	return slices.ContainsFunc(report.GetEntries(), func(e *wire.StatsEntry) bool { return e.GetCalls() == nil })
}

// repeated says whether the report was applied before, and remembers it otherwise.
func (s *State) repeated(report *wire.StatsReport) bool {
	senders := s.books.GetSenders()
	i := slices.IndexFunc(senders, func(known *wire.StatsSender) bool { return known.Sender == report.GetSender() })
	switch {
	case i >= 0 && senders[i].GetSequence() >= report.GetSequence():
		return true
	case i >= 0:
		senders = slices.Delete(senders, i, i+1)
	case len(senders) == maxSenders:
		senders = slices.Delete(senders, 0, 1)
	}
	s.books.Senders = append(senders, &wire.StatsSender{Sender: report.GetSender(), Sequence: report.GetSequence()})
	return false
}

// take applies an entry that happened at the given time.
func (s *State) take(sender uint64, entry *wire.StatsEntry, at int64) {
	name := entry.GetFunction()
	switch what := entry.GetWhat().(type) {
	case *wire.StatsEntry_Calls:
		c := what.Calls
		s.count(s.function(name), at, step{Calls: c.GetCalls(), Errors: c.GetErrors(), CallSeconds: c.GetSeconds()})
	case *wire.StatsEntry_WakeSeconds:
		s.count(s.function(name), at, step{Wakes: 1, WakeSeconds: what.WakeSeconds})
	case *wire.StatsEntry_Begins:
		s.begin(sender, what.Begins, at)
	}
	if s.books.Term == nil || sender != s.books.GetScaler() {
		return
	}
	switch what := entry.GetWhat().(type) {
	case *wire.StatsEntry_Level:
		s.setLevel(s.function(name), what.Level, at)
	case *wire.StatsEntry_Gone:
		s.setLevel(s.function(name), nil, at)
	case *wire.StatsEntry_Ends:
		s.books.Term.To = at
	case *wire.StatsEntry_Use:
		if name == "" {
			s.books.Own = mergeUse(s.books.GetOwn(), what.Use)
			return
		}
		f := s.function(name)
		f.Use, s.changed[f.record()] = mergeUse(f.GetUse(), what.Use), true
	}
}

// function returns the named function, which is created if necessary.
func (s *State) function(name string) *function {
	f := s.functions[name]
	if f == nil {
		s.books.LastId++
		f = &function{StatsFunction: &wire.StatsFunction{Name: name}, id: s.books.GetLastId()}
		s.functions[name], s.byID[f.id], s.changed[f.record()] = f, f, true
	}
	return f
}

// begin starts the term of a scaler. The time in which SlimFaas was stopped counts for no function.
func (s *State) begin(sender uint64, b *wire.StatsBeginning, at int64) {
	before := s.books.GetTerm()
	if at < before.GetFrom() { // a scaler that has lost the lead reports late
		return
	}
	exists := slices.Sorted(slices.Values(b.GetFunctions()))
	stopped := before.GetTo() != 0 && at-before.GetTo() > handover
	for _, name := range slices.Sorted(maps.Keys(s.functions)) {
		if stopped {
			s.setLevel(s.functions[name], nil, before.GetTo())
		} else if _, found := slices.BinarySearch(exists, crc32.ChecksumIEEE([]byte(name))); !found {
			s.setLevel(s.functions[name], nil, at)
		}
	}
	s.books.Scaler, s.books.Term = sender, &wire.StatsSpan{From: at}
}

// setLevel writes the replicas up to this time into the steps, and goes on with another level. A
// nil level means the function is gone.
func (s *State) setLevel(f *function, level *wire.StatsLevel, at int64) {
	if proto.Equal(f.GetLevel(), level) {
		return
	}
	at = max(at, f.GetLevelSince())
	s.spread(f, f.GetLevelSince(), at, f.GetLevel().GetReplicas())
	switch {
	case f.Level == nil:
		f.Watched = append(f.Watched, &wire.StatsSpan{From: at})
		f.Watched = f.Watched[max(0, len(f.Watched)-maxSpans):]
	case level == nil:
		f.Watched[len(f.Watched)-1].To = at
	}
	f.Level, f.LevelSince, s.changed[f.record()] = level, at, true
}

// mergeUse adds new measurements to the old. Resource requests replace what was there.
func mergeUse(old, added *wire.StatsUse) *wire.StatsUse {
	if old.GetRequested() || added.GetRequested() {
		old = nil
	}
	return &wire.StatsUse{
		Bytes:      mergeMean(old.GetBytes(), added.GetBytes()),
		Microcores: mergeMean(old.GetMicrocores(), added.GetMicrocores()),
		Requested:  added.GetRequested(), KeepsMemory: added.GetKeepsMemory(),
	}
}

// mergeMean uses whole numbers, because processors round products of fractions in different ways.
func mergeMean(old, added *wire.StatsMean) *wire.StatsMean {
	n := min(added.GetSamples(), maxSamples)
	if n <= 0 {
		return old
	}
	sum, samples := old.GetValue()*old.GetSamples()+min(max(0, added.GetValue()), maxUse)*n, old.GetSamples()+n
	return &wire.StatsMean{Value: sum / samples, Samples: min(samples, maxSamples)}
}
