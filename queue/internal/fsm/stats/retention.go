package stats

import (
	"math"
	"slices"
)

// functionOverheadBytes is the approximate memory used by a function, excluding its pages. A page is a group
// of consecutive time buckets.
const functionOverheadBytes = 512

// MemoryBytes returns the approximate memory usage of the statistics.
func (s *State) MemoryBytes() int64 { return s.bytesWithoutHistograms() + s.histogramBytes }

func (s *State) bytesWithoutHistograms() int64 {
	return int64(s.pageCount*pageBytes + len(s.functions)*functionOverheadBytes)
}

// dropExpiredPages drops the pages that are too old at now, in Unix milliseconds. A function has separate
// pages for each of two ranges, the last hour and the last week. Pages are numbered from the Unix epoch.
// s.meta.KeptFrom[r] is the time before which the pages of range r have already been dropped.
func (s *State) dropExpiredPages(now int64) {
	for r := range numRanges {
		if firstKeptPage := r.StartMs(now) / r.pageDurationMs(); firstKeptPage*r.pageDurationMs() > s.meta.KeptFrom[r] {
			s.dropPagesBefore(r, firstKeptPage, now)
		}
	}
}

// shrinkToFit drops the oldest pages of all functions until the statistics use at most maxBytes, not
// counting their histograms.
func (s *State) shrinkToFit(maxBytes, now int64) {
	for s.pageCount > 0 && s.bytesWithoutHistograms() > maxBytes {
		oldestRange, oldestPageEndMs := Hour, int64(math.MaxInt64)
		for r := range numRanges {
			for _, f := range s.functions {
				if pages := f.pages[r]; len(pages) > 0 && (pages[0].number+1)*r.pageDurationMs() < oldestPageEndMs {
					oldestRange, oldestPageEndMs = r, (pages[0].number+1)*r.pageDurationMs()
				}
			}
		}
		s.dropPagesBefore(oldestRange, oldestPageEndMs/oldestRange.pageDurationMs(), now)
	}
}

// dropPagesBefore drops the pages of range r whose number is less than firstKeptPage. It also drops deleted
// functions that have no data left.
func (s *State) dropPagesBefore(r Range, firstKeptPage, now int64) {
	s.meta.KeptFrom[r] = max(s.meta.KeptFrom[r], min(firstKeptPage*r.pageDurationMs(), now))
	for _, f := range s.functions {
		// The position of firstKeptPage, whether or not it exists, is the number of older pages.
		n, _ := f.findPage(r, firstKeptPage)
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

// dropFunction removes a function and its pages from memory. It marks their keys as dirty (changed by the
// current command), so that their stored records are deleted too.
func (s *State) dropFunction(f *function) {
	for r := range numRanges {
		s.dropPages(f, r, len(f.pages[r]))
	}
	delete(s.functions, f.GetName())
	delete(s.functionsByID, f.id)
	s.dirty[f.recordKey()] = true
}

// dropPages drops the oldest n pages.
func (s *State) dropPages(f *function, r Range, n int) {
	for _, p := range f.pages[r][:n] {
		key := f.pageKey(r, p.number)
		s.setHistograms(key, nil)
		s.dirty[key] = true
	}
	f.pages[r] = slices.Delete(f.pages[r], 0, n)
	s.pageCount -= n
}
