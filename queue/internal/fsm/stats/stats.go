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
var Kind = fsm.Kind{
	Number:  2,
	Name:    "stats",
	Version: VersionHistograms,
	New:     func() fsm.KindState { return newState() },
}

const (
	// maxTrackedSenders is the number of senders whose last sequence number is kept to detect duplicate reports. A
	// sender is an edge or a scaler.
	maxTrackedSenders = 512
	// maxExistenceSpans is the number of intervals of existence that are kept for a function that is repeatedly
	// deleted and recreated.
	maxExistenceSpans = 256
	// maxHandoverGapMs is the longest gap between two scalers' terms that still counts as observed time.
	maxHandoverGapMs = 60_000
	// maxSamples caps the sample count of a running mean of CPU or memory usage. Old measurements thus lose
	// weight, and the mean adapts to a new release of a function.
	maxSamples = 1000
	// maxResourceUsage bounds memory (in bytes) and CPU (in microcores), so that multiplying them by
	// maxSamples cannot overflow.
	maxResourceUsage = 1 << 48
)

// State holds the statistics of all functions.
type State struct {
	meta          *wire.StatsBooks // global metadata: senders, the scaler's term and retention cutoffs
	functions     map[string]*function
	functionsByID map[uint32]*function
	pageCount     int
	dirty         map[recordKey]bool // records changed by the current command

	histograms     map[recordKey]pageHistograms // by the key of their page; a page may have none
	histogramBytes int64                        // memory used by histograms
}

// function holds the statistics of one function.
type function struct {
	// StatsFunction is the stored record: the function's name, current replica count (Level), intervals of
	// existence (Watched) and resource usage (Use).
	*wire.StatsFunction
	// id identifies the function in record keys, in place of its name.
	id    uint32
	pages [numRanges][]*page // oldest first
}

func newState() *State {
	return &State{
		meta:          newMeta(),
		functions:     map[string]*function{},
		functionsByID: map[uint32]*function{},
		histograms:    map[recordKey]pageHistograms{},
	}
}

// newMeta returns empty global metadata. KeptFrom holds the retention cutoff of each range.
func newMeta() *wire.StatsBooks { return &wire.StatsBooks{KeptFrom: make([]int64, numRanges)} }

// IsEmpty reports whether the state has no records. Every stored report records its sender, so it is enough
// to check the senders.
func (s *State) IsEmpty() bool { return len(s.meta.GetSenders()) == 0 }

// CleanupCommand implements fsm.KindState. It always returns nil: old steps are dropped by the next report,
// so that an idle queue writes nothing.
func (*State) CleanupCommand(int64) []byte { return nil }

// Apply implements fsm.KindState. The result is fsm.Stale if the report has entries that only the leading
// scaler may send, but its sender is not that scaler.
func (s *State) Apply(e *fsm.Entry, body []byte) fsm.Result {
	var report wire.StatsReport
	if proto.Unmarshal(body, &report) != nil {
		return fsm.Result{Code: fsm.Invalid, Detail: "the report cannot be read"}
	}
	s.dirty = map[recordKey]bool{{table: tableMeta}: true}
	defer s.flushDirty(e)
	result := fsm.Result{Code: fsm.OK}
	maxBytes := report.GetCapacityBytes() // 0 turns statistics off
	if maxBytes <= 0 {
		s.dropAll()
		return result
	}
	result.IsDuplicate = s.isDuplicate(&report)
	if !result.IsDuplicate {
		s.recordSequence(&report)
		now := e.NowUnixMs()
		s.dropExpiredPages(now)
		for _, entry := range report.GetEntries() {
			// The sender's clock may differ from the state machine's, so date the entry by subtracting its
			// age (at most a week) from now.
			atMs := now - min(max(0, report.GetNowMs()-entry.GetAtMs()), Week.durationMs())
			s.applyEntry(report.GetSender(), entry, atMs)
			if report.GetKeepHistograms() {
				s.recordDurations(entry, atMs)
			}
			s.shrinkToFit(maxBytes, now)
		}
	}
	if report.GetKeepHistograms() {
		s.shrinkHistogramsToFit(maxBytes)
	} else {
		s.dropHistogramsOfDirtyPages() // see VersionHistograms
	}
	if report.GetSender() != s.meta.GetScaler() && HasScalerEntries(&report) {
		result.Code = fsm.Stale
	}
	return result
}

// HasScalerEntries reports whether a report has entries other than call counts. Only scalers send those.
func HasScalerEntries(report *wire.StatsReport) bool {
	return slices.ContainsFunc(report.GetEntries(), func(e *wire.StatsEntry) bool { return e.GetCalls() == nil })
}

// isDuplicate reports whether the report has already been applied.
func (s *State) isDuplicate(report *wire.StatsReport) bool {
	i := s.senderIndex(report)
	return i >= 0 && s.meta.GetSenders()[i].GetSequence() >= report.GetSequence()
}

// recordSequence remembers the report's sequence number. A new sender may displace the one that was silent longest.
func (s *State) recordSequence(report *wire.StatsReport) {
	senders := s.meta.GetSenders()
	switch i := s.senderIndex(report); {
	case i >= 0:
		senders = slices.Delete(senders, i, i+1)
	case len(senders) == maxTrackedSenders:
		senders = slices.Delete(senders, 0, 1)
	}
	s.meta.Senders = append(senders, &wire.StatsSender{Sender: report.GetSender(), Sequence: report.GetSequence()})
}

// senderIndex returns the index of the report's sender in s.meta.Senders, or -1.
func (s *State) senderIndex(report *wire.StatsReport) int {
	return slices.IndexFunc(s.meta.GetSenders(), func(known *wire.StatsSender) bool {
		return known.Sender == report.GetSender()
	})
}

// applyEntry applies an entry that happened at the given time.
func (s *State) applyEntry(sender uint64, entry *wire.StatsEntry, atMs int64) {
	name := entry.GetFunction()
	switch event := entry.GetWhat().(type) {
	case *wire.StatsEntry_Calls:
		c := event.Calls
		s.addToAllRanges(s.getOrCreateFunction(name), atMs, step{
			Calls:       c.GetCalls(),
			Errors:      c.GetErrors(),
			CallSeconds: c.GetSeconds(),
		})
	case *wire.StatsEntry_WakeSeconds:
		s.addToAllRanges(s.getOrCreateFunction(name), atMs, step{Wakes: 1, WakeSeconds: event.WakeSeconds})
	case *wire.StatsEntry_Begins: // the sender's term starts
		s.beginTerm(sender, event.Begins, atMs)
	}
	// The remaining entry types count only if they come from the scaler that holds the current term.
	if s.meta.Term == nil || sender != s.meta.GetScaler() {
		return
	}
	switch event := entry.GetWhat().(type) {
	case *wire.StatsEntry_Level: // the replica count has changed
		s.setReplicaState(s.getOrCreateFunction(name), event.Level, atMs)
	case *wire.StatsEntry_Gone: // the function was deleted
		s.setReplicaState(s.getOrCreateFunction(name), nil, atMs)
	case *wire.StatsEntry_Ends: // the sender's term ends
		s.meta.Term.To = atMs
	case *wire.StatsEntry_Use: // CPU and memory usage
		if name == "" { // the usage of SlimFaas itself
			s.meta.Own = mergeResourceUsage(s.meta.GetOwn(), event.Use)
			return
		}
		f := s.getOrCreateFunction(name)
		f.Use, s.dirty[f.recordKey()] = mergeResourceUsage(f.GetUse(), event.Use), true
	}
}

// getOrCreateFunction returns the statistics of the named function, creating them if necessary.
func (s *State) getOrCreateFunction(name string) *function {
	f := s.functions[name]
	if f == nil {
		s.meta.LastId++
		f = &function{StatsFunction: &wire.StatsFunction{Name: name}, id: s.meta.GetLastId()}
		s.functions[name], s.functionsByID[f.id], s.dirty[f.recordKey()] = f, f, true
	}
	return f
}

// beginTerm starts the term of a scaler. If the previous term ended more than maxHandoverGapMs ago, SlimFaas
// was stopped, and all functions are treated as deleted at that end, so that the gap is not counted.
// Otherwise, only the functions that the new scaler does not list are marked as deleted.
func (s *State) beginTerm(sender uint64, termStart *wire.StatsBeginning, atMs int64) {
	previousTerm := s.meta.GetTerm()
	if atMs < previousTerm.GetFrom() { // a late report from a former leader
		return
	}
	nameHashes := slices.Sorted(slices.Values(termStart.GetFunctions())) // CRC-32 of each function's name
	// A term's To is 0 unless its scaler reported the end of the term.
	wasStopped := previousTerm.GetTo() != 0 && atMs-previousTerm.GetTo() > maxHandoverGapMs
	for _, name := range slices.Sorted(maps.Keys(s.functions)) {
		if wasStopped {
			s.setReplicaState(s.functions[name], nil, previousTerm.GetTo())
		} else if _, found := slices.BinarySearch(nameHashes, crc32.ChecksumIEEE([]byte(name))); !found {
			s.setReplicaState(s.functions[name], nil, atMs)
		}
	}
	s.meta.Scaler = sender
	s.meta.Term = &wire.StatsSpan{From: atMs}
}

// setReplicaState adds the running time of the old replica count, up to atMs, to the steps, and then switches
// to the new count. A nil replicaState means that the function has been deleted.
func (s *State) setReplicaState(f *function, replicaState *wire.StatsLevel, atMs int64) {
	if proto.Equal(f.GetLevel(), replicaState) {
		return
	}
	atMs = max(atMs, f.GetLevelSince())
	s.addReplicaTime(f, f.GetLevelSince(), atMs, f.GetLevel().GetReplicas())
	// Open or close one of the Watched intervals.
	switch {
	case f.Level == nil:
		f.Watched = append(f.Watched, &wire.StatsSpan{From: atMs})
		f.Watched = f.Watched[max(0, len(f.Watched)-maxExistenceSpans):]
	case replicaState == nil:
		f.Watched[len(f.Watched)-1].To = atMs
	}
	f.Level, f.LevelSince, s.dirty[f.recordKey()] = replicaState, atMs, true
}

// mergeResourceUsage merges new measurements of CPU and memory into the old ones. If the Requested flag is
// set, the values are a replica's configured resource requests instead of measurements. Those are never
// averaged: if either argument has the flag, old is discarded. KeepsMemory is set if the function sleeps by
// pausing its replicas, which does not free their memory.
func mergeResourceUsage(old, measured *wire.StatsUse) *wire.StatsUse {
	if old.GetRequested() || measured.GetRequested() {
		old = nil
	}
	return &wire.StatsUse{
		Bytes:       mergeMean(old.GetBytes(), measured.GetBytes()),
		Microcores:  mergeMean(old.GetMicrocores(), measured.GetMicrocores()),
		Requested:   measured.GetRequested(),
		KeepsMemory: measured.GetKeepsMemory(),
	}
}

// mergeMean returns the weighted mean of old and measured. It uses integers, because all nodes must compute
// the same state, and CPUs differ in how they round floating-point products.
func mergeMean(old, measured *wire.StatsMean) *wire.StatsMean {
	newSamples := min(measured.GetSamples(), maxSamples)
	if newSamples <= 0 {
		return old
	}
	sum := old.GetValue()*old.GetSamples() + min(max(0, measured.GetValue()), maxResourceUsage)*newSamples
	samples := old.GetSamples() + newSamples
	return &wire.StatsMean{Value: sum / samples, Samples: min(samples, maxSamples)}
}
