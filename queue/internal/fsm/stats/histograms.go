package stats

import (
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/histogram"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// VersionHistograms is the version of Kind that adds wire.StatsReport.KeepHistograms. Only a report with that
// flag records histograms of durations, from which percentiles are computed.
//
// A page's histograms follow its steps in the same record. Version 1 ignores them when it loads the record,
// and omits them when it writes the record again. A report without the flag does the same here, so that nodes
// of both versions keep equal records after a downgrade.
const VersionHistograms = 2

// Each step has one histogram for calls and one for wakes.
const (
	callHistogram = iota
	wakeHistogram
	histogramsPerStep
)

// pageHistograms holds the encoded histograms of a page in the order of its steps, each preceded by its length
// as a varint. Empty histograms at the end are omitted. A value is never modified.
type pageHistograms []byte

// cutFirst returns the first histogram and the remaining ones. ok is false if p is malformed.
func (p pageHistograms) cutFirst() (first []byte, rest pageHistograms, ok bool) {
	if len(p) == 0 {
		return nil, nil, true
	}
	length, size := binary.Uvarint(p)
	if size <= 0 || length > uint64(len(p)-size) {
		return nil, nil, false
	}
	return p[size:][:length], p[size:][length:], true
}

// isValid reports whether p is well formed.
func (p pageHistograms) isValid() bool {
	var scratch histogram.Histogram
	for range stepsPerPage * histogramsPerStep {
		first, rest, ok := p.cutFirst()
		if !ok || !scratch.Merge(first) {
			return false
		}
		p = rest
	}
	return len(p) == 0
}

// mergedWith returns a copy of p in which h has been added to the histogram with the given index.
func (p pageHistograms) mergedWith(index int, h histogram.Histogram) pageHistograms {
	rest := p
	for ; index > 0 && len(rest) > 0; index-- {
		_, rest, _ = rest.cutFirst()
	}
	before, omitted := p[:len(p)-len(rest)], make([]byte, index)
	old, after, _ := rest.cutFirst()
	h.Merge(old)
	merged := h.Encode()
	return slices.Concat(before, omitted, binary.AppendUvarint(nil, uint64(len(merged))), merged, after)
}

// memoryBytes returns the approximate memory usage of p, including the allocator's rounding and the entry in
// State.histograms.
func (p pageHistograms) memoryBytes() int64 {
	const overheadBytes = 96
	if len(p) == 0 {
		return 0
	}
	return int64(len(p) + len(p)/8 + overheadBytes)
}

// setHistograms replaces the histograms of a page. nil deletes them.
func (s *State) setHistograms(key recordKey, p pageHistograms) {
	s.histogramBytes += p.memoryBytes() - s.histograms[key].memoryBytes()
	if len(p) == 0 {
		delete(s.histograms, key)
	} else {
		s.histograms[key] = p
	}
}

// recordDurations adds the durations of an entry's calls or wake to the steps that contain atMs. applyEntry
// must have created the steps' pages. Invalid durations are ignored.
func (s *State) recordDurations(entry *wire.StatsEntry, atMs int64) {
	var h histogram.Histogram
	indexInStep := callHistogram
	switch event := entry.GetWhat().(type) {
	case *wire.StatsEntry_Calls:
		if !h.Merge(event.Calls.GetDurations()) || h.Count() > uint64(event.Calls.GetCalls()) {
			return
		}
	case *wire.StatsEntry_WakeSeconds:
		indexInStep = wakeHistogram
		// The limit also keeps the conversion in range, outside of which its result depends on the CPU.
		if seconds := float64(event.WakeSeconds); seconds >= 0 && seconds < 1e9 { // false for NaN
			h[histogram.BucketOf(time.Duration(seconds*float64(time.Second)))] = 1
		}
	}
	if h.Count() == 0 {
		return
	}
	f := s.functions[entry.GetFunction()]
	for r := range numRanges {
		if atMs >= s.meta.KeptFrom[r] {
			key, stepIndex := f.pageKey(r, atMs/r.pageDurationMs()), int(atMs/r.StepMs()%stepsPerPage)
			s.setHistograms(key, s.histograms[key].mergedWith(stepIndex*histogramsPerStep+indexInStep, h))
		}
	}
}

// dropHistogramsOfDirtyPages deletes the histograms of the pages that the current command has changed.
func (s *State) dropHistogramsOfDirtyPages() {
	for key := range s.dirty {
		s.setHistograms(key, nil)
	}
}

// shrinkHistogramsToFit drops the oldest histograms of all functions until the statistics use at most
// maxBytes. Histograms thus get only the space that the steps leave, and never shorten their retention.
func (s *State) shrinkHistogramsToFit(maxBytes int64) {
	pageEndMs := func(key recordKey) int64 {
		return (int64(key.pageNumber) + 1) * Range(key.table-tablePages).pageDurationMs()
	}
	for len(s.histograms) > 0 && s.MemoryBytes() > maxBytes {
		oldestEndMs := int64(math.MaxInt64)
		for key := range s.histograms {
			oldestEndMs = min(oldestEndMs, pageEndMs(key))
		}
		for key := range s.histograms {
			if pageEndMs(key) == oldestEndMs {
				s.setHistograms(key, nil)
				s.dirty[key] = true
			}
		}
	}
}

// Durations holds the histograms of a period's calls and wakes.
type Durations struct{ Calls, Wakes histogram.Histogram }

// DurationSnapshot holds encoded histograms. It stays valid when the state changes, so that they can be merged
// without holding up the state machine.
type DurationSnapshot struct {
	timeRange    Range
	fromMs, toMs int64
	pages        []pageSnapshot
}

type pageSnapshot struct {
	startMs    int64
	histograms pageHistograms
}

// SnapshotDurations returns the histograms of the calls and wakes that SumsPerStep counts for the same
// arguments.
func (s *State) SnapshotDurations(name string, r Range, now int64) DurationSnapshot {
	snapshot := DurationSnapshot{timeRange: r, toMs: now}
	snapshot.fromMs, _ = s.observedWindow(r, now)
	for f := range s.selectFunctions(name) {
		for _, p := range f.pages[r] {
			if histograms := s.histograms[f.pageKey(r, p.number)]; histograms != nil {
				snapshot.pages = append(snapshot.pages, pageSnapshot{p.number * r.pageDurationMs(), histograms})
			}
		}
	}
	return snapshot
}

// MergeInto adds the histograms of each step to the Durations that target returns for the step's start time.
func (d DurationSnapshot) MergeInto(target func(stepStartMs int64) *Durations) {
	stepMs := d.timeRange.StepMs()
	for _, p := range d.pages {
		for stepStartMs, rest := p.startMs, p.histograms; len(rest) > 0; stepStartMs += stepMs {
			var calls, wakes []byte
			calls, rest, _ = rest.cutFirst()
			wakes, rest, _ = rest.cutFirst()
			if stepStartMs+stepMs > d.fromMs && stepStartMs <= d.toMs {
				durations := target(stepStartMs)
				durations.Calls.Merge(calls)
				durations.Wakes.Merge(wakes)
			}
		}
	}
}
