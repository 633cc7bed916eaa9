package stats

import (
	"math"
	"slices"
)

// functionBytes is the approximate memory overhead of a function, excluding its pages.
const functionBytes = 512

// Bytes returns the approximate memory usage of the statistics.
func (s *State) Bytes() int64 { return int64(s.pageCount*pageBytes + len(s.functions)*functionBytes) }

// dropExpiredPages drops the pages that are older than their range.
func (s *State) dropExpiredPages(now int64) {
	for r := range numRanges {
		if first := r.From(now) / r.pageDurationMs(); first*r.pageDurationMs() > s.meta.KeptFrom[r] {
			s.dropPagesBefore(r, first, now)
		}
	}
}

// shrinkToFit drops the oldest pages of all functions until the statistics use at most maxBytes.
func (s *State) shrinkToFit(maxBytes, now int64) {
	for s.pageCount > 0 && s.Bytes() > maxBytes {
		oldest, end := Hour, int64(math.MaxInt64)
		for r := range numRanges {
			for _, f := range s.functions {
				if pages := f.pages[r]; len(pages) > 0 && (pages[0].number+1)*r.pageDurationMs() < end {
					oldest, end = r, (pages[0].number+1)*r.pageDurationMs()
				}
			}
		}
		s.dropPagesBefore(oldest, end/oldest.pageDurationMs(), now)
	}
}

// dropPagesBefore drops the pages of range r whose number is less than first. It also drops deleted functions
// that have no data left.
func (s *State) dropPagesBefore(r Range, first, now int64) {
	s.meta.KeptFrom[r] = max(s.meta.KeptFrom[r], min(first*r.pageDurationMs(), now))
	for _, f := range s.functions {
		n, _ := f.findPage(r, first)
		s.dropPages(f, r, n)
		if f.Level == nil && f.GetLevelSince() <= s.meta.KeptFrom[Week] && len(f.pages[Hour])+len(f.pages[Week]) == 0 {
			s.dropFunction(f)
		}
	}
}

func (s *State) dropAll() {
	for _, f := range s.functions {
		s.dropFunction(f)
	}
	s.meta = newMeta()
}

func (s *State) dropFunction(f *function) {
	for r := range numRanges {
		s.dropPages(f, r, len(f.pages[r]))
	}
	delete(s.functions, f.GetName())
	delete(s.byID, f.id)
	s.dirty[f.recordKey()] = true
}

// dropPages drops the oldest n pages.
func (s *State) dropPages(f *function, r Range, n int) {
	for _, p := range f.pages[r][:n] {
		s.dirty[f.pageKey(r, p.number)] = true
	}
	f.pages[r] = slices.Delete(f.pages[r], 0, n)
	s.pageCount -= n
}
