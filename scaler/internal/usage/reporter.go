package usage

import (
	"hash/crc32"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// deltaReporter remembers the last values sent to the queue, and emits an entry for each change. It is safe
// for concurrent use.
type deltaReporter struct {
	emit func(time.Time, *wire.StatsEntry)
	view func() *workload.View

	mu           sync.Mutex                // guards the fields below
	functions    map[string]*functionState // nil until the first report of a term
	ownSamples   samples                   // usage of SlimFaas' own programs
	measuredAt   time.Time
	levelChanged bool // since the last report
}

type functionState struct {
	workload  *workload.Function
	level     *wire.StatsLevel
	wokenAt   time.Time // zero unless a cold start is in progress
	changedAt time.Time
	samples   samples
}

// reset forgets what was sent, so that the next reportChanges sends everything.
func (r *deltaReporter) reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.functions, r.ownSamples = nil, samples{}
}

// reportChanges emits the changes of all functions, and returns the number of functions. A finished function
// is not asleep, so it is reported as removed.
func (r *deltaReporter) reportChanges(now time.Time) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := r.view().Functions
	if r.functions == nil {
		r.reportTermStart(now, all)
	}
	for name, seen := range all {
		if !seen.Finished {
			r.reportFunction(now, name, seen)
		}
	}
	for name, f := range r.functions {
		if seen := all[name]; seen == nil || seen.Finished {
			r.reportSamples(now, name, &f.samples)
			r.emit(now, &wire.StatsEntry{Function: name, What: &wire.StatsEntry_Gone{Gone: true}})
			delete(r.functions, name)
		}
	}
	return len(all)
}

func (r *deltaReporter) reportTermStart(now time.Time, all map[string]*workload.Function) {
	r.functions = make(map[string]*functionState, len(all))
	beginning := &wire.StatsBeginning{}
	for name, seen := range all {
		if !seen.Finished {
			beginning.Functions = append(beginning.Functions, crc32.ChecksumIEEE([]byte(name)))
		}
	}
	r.emit(now, &wire.StatsEntry{What: &wire.StatsEntry_Begins{Begins: beginning}})
}

func (r *deltaReporter) reportFunction(now time.Time, name string, seen *workload.Function) {
	f := r.functions[name]
	switch {
	case f == nil:
		f = &functionState{}
		r.functions[name] = f
	case f.workload == seen:
		return
	case seen.Wanted == 0:
		f.wokenAt = time.Time{}
	case !seen.RaisedAt.Equal(f.workload.RaisedAt):
		f.wokenAt = seen.RaisedAt
	}
	f.workload, f.changedAt = seen, now
	level := &wire.StatsLevel{
		Replicas: uint32(seen.Wanted), Namespace: seen.Namespace,
		ReplicasAtStart: uint32(max(1, seen.Spec.ReplicasAtStart, seen.Spec.ReplicasMin)),
	}
	if !proto.Equal(level, f.level) {
		f.level, r.levelChanged = level, true
		r.emit(now, &wire.StatsEntry{Function: name, What: &wire.StatsEntry_Level{Level: level}})
	}
	if !f.wokenAt.IsZero() && seen.Ready() > 0 {
		took := float32(now.Sub(f.wokenAt).Seconds())
		r.emit(now, &wire.StatsEntry{Function: name, What: &wire.StatsEntry_WakeSeconds{WakeSeconds: took}})
		f.wokenAt = time.Time{}
	}
}

// recordUsage records a measurement. Scaling to zero saves only the CPU time of an idle replica, so CPU usage
// counts only if the function had no calls or starts since the previous measurement.
func (r *deltaReporter) recordUsage(now time.Time, used orchestrator.Usage, loads map[string]demand.Load) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, f := range r.functions {
		use, known := used.Replicas[f.workload.Key]
		if !known {
			continue
		}
		load := loads[name]
		if !use.Requested && (load.HasOpenCalls() || load.LastActive.After(r.measuredAt) || f.changedAt.After(r.measuredAt)) {
			use.Cores = -1
		}
		f.samples.add(use)
	}
	if used.Own != (orchestrator.Resources{}) {
		r.ownSamples.add(used.Own)
	}
	r.measuredAt = now
}

// finishReport adds the pending measurements to a report. They are sent along with other changes, and on
// their own only if they are significant. last marks the term's final report.
func (r *deltaReporter) finishReport(now time.Time, last bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, f := range r.functions {
		if r.levelChanged || last || f.samples.significant {
			r.reportSamples(now, name, &f.samples)
		}
	}
	if r.levelChanged || last || r.ownSamples.significant {
		r.reportSamples(now, "", &r.ownSamples)
	}
	r.levelChanged = false
	if last {
		r.emit(now, &wire.StatsEntry{What: &wire.StatsEntry_Ends{Ends: true}})
	}
}

func (r *deltaReporter) reportSamples(now time.Time, name string, s *samples) {
	if use := s.takeMeans(); use != nil {
		r.emit(now, &wire.StatsEntry{Function: name, What: &wire.StatsEntry_Use{Use: use}})
	}
}

// samples accumulates the measurements that have not been sent yet.
type samples struct {
	bytes, microcores meanAccumulator
	last              orchestrator.Resources
	significant       bool // a value is known for the first time, or a resource request changed
}

func (s *samples) add(use orchestrator.Resources) {
	if use.Requested {
		if use == s.last {
			return
		}
		*s = samples{}
	}
	s.last, s.significant = use, s.significant || !s.bytes.known || use.Cores >= 0 && !s.microcores.known
	s.bytes.add(use.Memory)
	if use.Cores >= 0 {
		s.microcores.add(int64(use.Cores * 1e6))
	}
}

// takeMeans returns the means and starts over. It returns nil if there are no samples.
func (s *samples) takeMeans() *wire.StatsUse {
	s.significant = false
	if s.bytes.n == 0 {
		return nil
	}
	return &wire.StatsUse{
		Bytes: s.bytes.takeMean(), Microcores: s.microcores.takeMean(), Requested: s.last.Requested,
		KeepsMemory: s.last.KeepsMemory,
	}
}

type meanAccumulator struct {
	total, n int64
	known    bool // there has been a sample
}

func (a *meanAccumulator) add(value int64) {
	*a = meanAccumulator{total: a.total + value, n: a.n + 1, known: true}
}

func (a *meanAccumulator) takeMean() *wire.StatsMean {
	mean := &wire.StatsMean{Value: a.total / max(1, a.n), Samples: a.n}
	a.total, a.n = 0, 0
	return mean
}
