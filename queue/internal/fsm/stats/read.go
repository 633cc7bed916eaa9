package stats

import (
	"cmp"
	"iter"
	"maps"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Sums are the totals of a period. A wake is the start of a function that was scaled to zero.
type Sums struct {
	Calls, Errors, Wakes     uint64
	ReplicaMs                int64   // running time, summed over all replicas
	CallSeconds, WakeSeconds float64 // total duration of the calls and of the wakes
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

// SystemResourceUsage returns the resource usage of SlimFaas itself, or nil if it is unknown. The value is immutable.
func (s *State) SystemResourceUsage() *wire.StatsUse { return s.meta.GetOwn() }

// SumsPerStep returns a function's totals for each step (time bucket) of range r, the hour or week that ends at
// now, in Unix milliseconds. An empty name sums all functions. availableSinceMs is the time from which data
// is available.
func (s *State) SumsPerStep(name string, r Range, now int64) (steps []Sums, availableSinceMs int64) {
	steps, availableSinceMs = make([]Sums, r.stepCount()), now
	firstStepMs := r.StartMs(now)
	windowStartMs, windowEndMs := s.observedWindow(r, now)
	// A function's replica count (its Level) is added to the steps only when it changes, so the time since
	// the last change (LevelSince) is still missing. replicaDeltas[i] is the sum of the current replica
	// counts that took effect in step i.
	replicaDeltas := make([]int64, len(steps))
	for f := range s.selectFunctions(name) {
		earliestDataMs := now
		for stepStartMs, sums := range f.stepsBetween(r, windowStartMs, now) {
			earliestDataMs = min(earliestDataMs, stepStartMs)
			steps[(stepStartMs-firstStepMs)/r.StepMs()].Add(Sums{
				Calls:       uint64(sums.Calls),
				Errors:      uint64(sums.Errors),
				Wakes:       uint64(sums.Wakes),
				ReplicaMs:   int64(sums.ReplicaMs),
				CallSeconds: float64(sums.CallSeconds),
				WakeSeconds: float64(sums.WakeSeconds),
			})
		}
		// If the first Watched interval begins before the end of the earliest step with data, its start is the more
		// exact time.
		if len(f.Watched) > 0 && f.Watched[0].GetFrom() < earliestDataMs+r.StepMs() {
			earliestDataMs = f.Watched[0].GetFrom()
		}
		availableSinceMs = min(availableSinceMs, max(windowStartMs, earliestDataMs))
		if sinceMs, replicaCount := max(windowStartMs, f.GetLevelSince()),
			int64(f.GetLevel().GetReplicas()); sinceMs < windowEndMs {
			i := (sinceMs - firstStepMs) / r.StepMs()
			replicaDeltas[i] += replicaCount
			// The loop below counts step i from its start, so subtract the part before sinceMs.
			steps[i].ReplicaMs -= replicaCount * (sinceMs % r.StepMs())
		}
	}
	var replicas int64
	for i := range steps {
		replicas += replicaDeltas[i]
		steps[i].ReplicaMs += replicas * min(r.StepMs(), max(0, windowEndMs-firstStepMs-int64(i)*r.StepMs()))
	}
	return steps, availableSinceMs
}

// SleepSummary holds what is needed to compute how long a function was scaled to zero. The values that it
// points to are immutable.
type SleepSummary struct {
	Name string
	// ObservedIntervals lists the [start, end] intervals during which the function existed and SlimFaas was
	// running.
	ObservedIntervals  [][2]int64
	AwakeMs, ReplicaMs int64 // time with at least one replica; running time summed over all replicas
	// ReplicaState holds the function's current replica count.
	ReplicaState  *wire.StatsLevel
	ResourceUsage *wire.StatsUse // CPU and memory of a replica; nil if unknown
}

// SleepSummaries returns the summary of the named function or, for an empty name, of all existing functions
// in no particular order.
func (s *State) SleepSummaries(name string, r Range, now int64) (summaries []SleepSummary) {
	windowStartMs, windowEndMs := s.observedWindow(r, now)
	for f := range s.selectFunctions(name) {
		summary := SleepSummary{Name: f.GetName(), ReplicaState: f.GetLevel(), ResourceUsage: f.GetUse()}
		for _, span := range f.GetWatched() {
			if startMs, endMs := max(windowStartMs, span.GetFrom()), min(windowEndMs,
				cmp.Or(span.GetTo(), windowEndMs)); startMs < endMs {
				summary.ObservedIntervals = append(summary.ObservedIntervals, [2]int64{startMs, endMs})
			}
		}
		// A nil Level means that the function was deleted.
		if f.Level == nil || len(summary.ObservedIntervals) == 0 {
			continue
		}
		for _, sums := range f.stepsBetween(r, summary.ObservedIntervals[0][0], now) {
			summary.AwakeMs += int64(sums.AwakeMs)
			summary.ReplicaMs += int64(sums.ReplicaMs)
		}
		if elapsedMs, replicaCount := windowEndMs-max(windowStartMs, f.GetLevelSince()),
			int64(f.Level.GetReplicas()); elapsedMs > 0 && replicaCount > 0 {
			summary.AwakeMs += elapsedMs
			summary.ReplicaMs += elapsedMs * replicaCount
		}
		summaries = append(summaries, summary)
	}
	return summaries
}

// observedWindow returns the part of a range for which replica counts are known. It starts no earlier than
// KeptFrom, before which data has been deleted. It ends at now, or earlier if the scaler that reports the
// counts has stopped leading (Term.To, which is 0 while it leads).
func (s *State) observedWindow(r Range, now int64) (startMs, endMs int64) {
	return max(r.StartMs(now), s.meta.KeptFrom[r]), min(now, cmp.Or(s.meta.GetTerm().GetTo(), now))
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
		// A page is a group of consecutive steps. Pages are numbered from the Unix epoch.
		for _, p := range f.pages[r] {
			for i := range p.steps {
				stepStartMs := p.number*r.pageDurationMs() + int64(i)*r.StepMs()
				if stepStartMs+r.StepMs() > from && stepStartMs <= to && p.steps[i] != (step{}) &&
					!yield(stepStartMs, &p.steps[i]) {
					return
				}
			}
		}
	}
}
