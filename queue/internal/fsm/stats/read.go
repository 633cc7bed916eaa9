package stats

import (
	"cmp"
	"iter"
	"maps"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Sums are the totals of a period.
type Sums struct {
	Calls, Errors, Wakes     uint64
	ReplicaMs                int64
	CallSeconds, WakeSeconds float64
}

// Add adds other to s.
func (s *Sums) Add(other Sums) {
	s.Calls += other.Calls
	s.Errors += other.Errors
	s.Wakes += other.Wakes
	s.ReplicaMs += other.ReplicaMs
	s.CallSeconds += other.CallSeconds
	s.WakeSeconds += other.WakeSeconds
}

// HasFunction reports whether any statistics are stored for the named function.
func (s *State) HasFunction(name string) bool { return s.functions[name] != nil }

// SystemUse returns the resource usage of SlimFaas itself, or nil if it is unknown. The value is immutable.
func (s *State) SystemUse() *wire.StatsUse { return s.meta.GetOwn() }

// Steps returns a function's totals for each step from r.From(now) on. An empty name sums all functions.
// since is the time from which data is available.
func (s *State) Steps(name string, r Range, now int64) (steps []Sums, since int64) {
	steps, since = make([]Sums, r.stepCount()), now
	first := r.From(now)
	from, until := s.observedWindow(r, now)
	// The time since a function's last level change has not been added to the steps yet. replicaDeltas[i] is
	// the total replica count of the current levels that began in step i.
	replicaDeltas := make([]int64, len(steps))
	for f := range s.selectFunctions(name) {
		earliest := now
		for at, sums := range f.stepsBetween(r, from, now) {
			earliest = min(earliest, at)
			steps[(at-first)/r.Step()].Add(Sums{
				Calls: uint64(sums.Calls), Errors: uint64(sums.Errors), Wakes: uint64(sums.Wakes),
				ReplicaMs:   int64(sums.ReplicaMs),
				CallSeconds: float64(sums.CallSeconds), WakeSeconds: float64(sums.WakeSeconds),
			})
		}
		if len(f.Watched) > 0 && f.Watched[0].GetFrom() < earliest+r.Step() {
			earliest = f.Watched[0].GetFrom()
		}
		since = min(since, max(from, earliest))
		if at, n := max(from, f.GetLevelSince()), int64(f.GetLevel().GetReplicas()); at < until {
			i := (at - first) / r.Step()
			replicaDeltas[i] += n
			steps[i].ReplicaMs -= n * (at % r.Step())
		}
	}
	var replicas int64
	for i := range steps {
		replicas += replicaDeltas[i]
		steps[i].ReplicaMs += replicas * min(r.Step(), max(0, until-first-int64(i)*r.Step()))
	}
	return steps, since
}

// SleepSummary holds the figures needed to compute how long a function was scaled to zero. The values that it
// points to are immutable.
type SleepSummary struct {
	Name string
	// Watched lists the [start, end] intervals during which the function existed and SlimFaas was running.
	Watched            [][2]int64
	AwakeMs, ReplicaMs int64
	Level              *wire.StatsLevel
	Use                *wire.StatsUse // nil if unknown
}

// SleepSummaries returns the summary of the named function or, for an empty name, of all existing functions
// in no particular order.
func (s *State) SleepSummaries(name string, r Range, now int64) (all []SleepSummary) {
	from, until := s.observedWindow(r, now)
	for f := range s.selectFunctions(name) {
		summary := SleepSummary{Name: f.GetName(), Level: f.GetLevel(), Use: f.GetUse()}
		for _, span := range f.GetWatched() {
			if a, b := max(from, span.GetFrom()), min(until, cmp.Or(span.GetTo(), until)); a < b {
				summary.Watched = append(summary.Watched, [2]int64{a, b})
			}
		}
		if f.Level == nil || len(summary.Watched) == 0 {
			continue
		}
		for _, sums := range f.stepsBetween(r, summary.Watched[0][0], now) {
			summary.AwakeMs += int64(sums.AwakeMs)
			summary.ReplicaMs += int64(sums.ReplicaMs)
		}
		if ms, n := until-max(from, f.GetLevelSince()), int64(f.Level.GetReplicas()); ms > 0 && n > 0 {
			summary.AwakeMs += ms
			summary.ReplicaMs += ms * n
		}
		all = append(all, summary)
	}
	return all
}

// observedWindow returns the part of a range for which replica counts are known.
func (s *State) observedWindow(r Range, now int64) (from, until int64) {
	return max(r.From(now), s.meta.KeptFrom[r]), min(now, cmp.Or(s.meta.GetTerm().GetTo(), now))
}

// selectFunctions yields the named function, or all functions if name is empty.
func (s *State) selectFunctions(name string) iter.Seq[*function] {
	if name == "" {
		return maps.Values(s.functions)
	}
	return func(yield func(*function) bool) {
		if f := s.functions[name]; f != nil {
			yield(f)
		}
	}
}

// stepsBetween yields the non-empty steps between two times, each with its start time.
func (f *function) stepsBetween(r Range, from, to int64) iter.Seq2[int64, *step] {
	return func(yield func(int64, *step) bool) {
		for _, p := range f.pages[r] {
			for i := range p.steps {
				at := p.number*r.pageDurationMs() + int64(i)*r.Step()
				if at+r.Step() > from && at <= to && p.steps[i] != (step{}) && !yield(at, &p.steps[i]) {
					return
				}
			}
		}
	}
}
