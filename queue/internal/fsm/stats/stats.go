// Package stats implements the kind (see fsm.Kind) that stores usage statistics: the calls, replicas and
// wakes of each function, summed over fixed time intervals called steps. Consecutive steps are stored
// together in a page.
//
// A function's level is its replica count, which holds until the next one is reported. Only the leading
// scaler may report levels, and its time as leader is called its term. A step during which a function slept
// is all zeros and takes no space, so nothing is written while the system is idle.
package stats

import (
	"hash/crc32"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Kind registers the statistics state machine. Its only command is a wire.StatsReport.
var Kind = fsm.Kind{Number: 2, Name: "stats", Version: 1, New: func() fsm.KindState { return newState() }}

const (
	// maxSenders is the number of senders whose last sequence number is kept to detect duplicate reports.
	maxSenders = 512
	// maxSpans is the number of intervals of existence that are kept for a function that is repeatedly
	// deleted and recreated.
	maxSpans = 256
	// maxHandoverGapMs is the longest gap between two scalers' terms that still counts as observed time.
	maxHandoverGapMs = 60_000
	// maxSamples caps the weight of old measurements, so that a mean adapts to a new release of a function.
	maxSamples = 1000
	// maxUse bounds bytes and microcores, so that no product with maxSamples overflows.
	maxUse = 1 << 48
)

// State holds the statistics of all functions.
type State struct {
	meta      *wire.StatsBooks // global metadata: senders, the scaler's term and retention cutoffs
	functions map[string]*function
	byID      map[uint32]*function
	pageCount int
	dirty     map[recordKey]bool // records changed by the current command
}

// function holds the statistics of one function.
type function struct {
	*wire.StatsFunction
	id    uint32
	pages [numRanges][]*page // oldest first
}

func newState() *State {
	return &State{meta: newMeta(), functions: map[string]*function{}, byID: map[uint32]*function{}}
}

func newMeta() *wire.StatsBooks { return &wire.StatsBooks{KeptFrom: make([]int64, numRanges)} }

// IsEmpty reports whether the state has no records.
func (s *State) IsEmpty() bool { return len(s.meta.GetSenders()) == 0 }

// CleanupCommand implements fsm.KindState. It always returns nil: old steps are dropped by the next report,
// so that an idle queue writes nothing.
func (*State) CleanupCommand(int64) []byte { return nil }

// Apply implements fsm.KindState. The result is fsm.Stale if the report has scaler entries but its sender
// does not hold the current term.
func (s *State) Apply(e *fsm.Entry, body []byte) fsm.Result {
	var report wire.StatsReport
	if proto.Unmarshal(body, &report) != nil {
		return fsm.Result{Code: fsm.Invalid, Detail: "the report cannot be read"}
	}
	s.dirty = map[recordKey]bool{{table: tableMeta}: true}
	defer s.flushDirty(e)
	result := fsm.Result{Code: fsm.OK}
	if report.GetRoom() <= 0 {
		s.dropAll()
		return result
	}
	result.Repeated = s.deduplicateReport(&report)
	if !result.Repeated {
		now := e.NowUnixMs()
		s.dropExpiredPages(now)
		for _, entry := range report.GetEntries() {
			s.applyEntry(report.GetSender(), entry, now-min(max(0, report.GetNowMs()-entry.GetAtMs()), Week.durationMs()))
			s.shrinkToFit(report.GetRoom(), now)
		}
	}
	if report.GetSender() != s.meta.GetScaler() && HasScalerEntries(&report) {
		result.Code = fsm.Stale
	}
	return result
}

// HasScalerEntries reports whether a report has entries that only a scaler may send.
func HasScalerEntries(report *wire.StatsReport) bool {
	return slices.ContainsFunc(report.GetEntries(), func(e *wire.StatsEntry) bool { return e.GetCalls() == nil })
}

// deduplicateReport reports whether the report has already been applied. If not, it records the report's
// sequence number.
func (s *State) deduplicateReport(report *wire.StatsReport) bool {
	senders := s.meta.GetSenders()
	i := slices.IndexFunc(senders, func(known *wire.StatsSender) bool { return known.Sender == report.GetSender() })
	switch {
	case i >= 0 && senders[i].GetSequence() >= report.GetSequence():
		return true
	case i >= 0:
		senders = slices.Delete(senders, i, i+1)
	case len(senders) == maxSenders:
		senders = slices.Delete(senders, 0, 1)
	}
	s.meta.Senders = append(senders, &wire.StatsSender{Sender: report.GetSender(), Sequence: report.GetSequence()})
	return false
}

// applyEntry applies an entry that happened at the given time.
func (s *State) applyEntry(sender uint64, entry *wire.StatsEntry, at int64) {
	name := entry.GetFunction()
	switch event := entry.GetWhat().(type) {
	case *wire.StatsEntry_Calls:
		c := event.Calls
		s.addToAllRanges(s.getOrCreateFunction(name), at, step{
			Calls: c.GetCalls(), Errors: c.GetErrors(), CallSeconds: c.GetSeconds(),
		})
	case *wire.StatsEntry_WakeSeconds:
		s.addToAllRanges(s.getOrCreateFunction(name), at, step{Wakes: 1, WakeSeconds: event.WakeSeconds})
	case *wire.StatsEntry_Begins:
		s.beginTerm(sender, event.Begins, at)
	}
	if s.meta.Term == nil || sender != s.meta.GetScaler() {
		return
	}
	switch event := entry.GetWhat().(type) {
	case *wire.StatsEntry_Level:
		s.setLevel(s.getOrCreateFunction(name), event.Level, at)
	case *wire.StatsEntry_Gone:
		s.setLevel(s.getOrCreateFunction(name), nil, at)
	case *wire.StatsEntry_Ends:
		s.meta.Term.To = at
	case *wire.StatsEntry_Use:
		if name == "" {
			s.meta.Own = mergeUse(s.meta.GetOwn(), event.Use)
			return
		}
		f := s.getOrCreateFunction(name)
		f.Use, s.dirty[f.recordKey()] = mergeUse(f.GetUse(), event.Use), true
	}
}

// getOrCreateFunction returns the statistics of the named function, creating them if necessary.
func (s *State) getOrCreateFunction(name string) *function {
	f := s.functions[name]
	if f == nil {
		s.meta.LastId++
		f = &function{StatsFunction: &wire.StatsFunction{Name: name}, id: s.meta.GetLastId()}
		s.functions[name], s.byID[f.id], s.dirty[f.recordKey()] = f, f, true
	}
	return f
}

// beginTerm starts the term of a scaler. Time during which SlimFaas was stopped is not counted for any
// function.
func (s *State) beginTerm(sender uint64, b *wire.StatsBeginning, at int64) {
	previous := s.meta.GetTerm()
	if at < previous.GetFrom() { // a late report from a former leader
		return
	}
	nameHashes := slices.Sorted(slices.Values(b.GetFunctions()))
	stopped := previous.GetTo() != 0 && at-previous.GetTo() > maxHandoverGapMs
	for _, name := range slices.Sorted(maps.Keys(s.functions)) {
		if stopped {
			s.setLevel(s.functions[name], nil, previous.GetTo())
		} else if _, found := slices.BinarySearch(nameHashes, crc32.ChecksumIEEE([]byte(name))); !found {
			s.setLevel(s.functions[name], nil, at)
		}
	}
	s.meta.Scaler, s.meta.Term = sender, &wire.StatsSpan{From: at}
}

// setLevel adds the replica time of the old level, up to at, to the steps, and then switches to the new
// level. A nil level means that the function has been deleted.
func (s *State) setLevel(f *function, level *wire.StatsLevel, at int64) {
	if proto.Equal(f.GetLevel(), level) {
		return
	}
	at = max(at, f.GetLevelSince())
	s.addReplicaTime(f, f.GetLevelSince(), at, f.GetLevel().GetReplicas())
	switch {
	case f.Level == nil:
		f.Watched = append(f.Watched, &wire.StatsSpan{From: at})
		f.Watched = f.Watched[max(0, len(f.Watched)-maxSpans):]
	case level == nil:
		f.Watched[len(f.Watched)-1].To = at
	}
	f.Level, f.LevelSince, s.dirty[f.recordKey()] = level, at, true
}

// mergeUse merges new measurements into the old ones. Figures that come from resource requests are never
// averaged: if either side has them, added replaces old.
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

// mergeMean returns the weighted mean of old and added. It uses integers, because CPUs differ in how they
// round floating-point products.
func mergeMean(old, added *wire.StatsMean) *wire.StatsMean {
	n := min(added.GetSamples(), maxSamples)
	if n <= 0 {
		return old
	}
	sum, samples := old.GetValue()*old.GetSamples()+min(max(0, added.GetValue()), maxUse)*n, old.GetSamples()+n
	return &wire.StatsMean{Value: sum / samples, Samples: min(samples, maxSamples)}
}
