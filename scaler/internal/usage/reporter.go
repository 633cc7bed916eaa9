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
	emit      func(time.Time, *wire.StatsEntry)
	workloads func() *workload.Snapshot

	mu              sync.Mutex                // guards the fields below
	functions       map[string]*functionState // nil until the first report of a term
	systemSamples   usageSamples              // usage of SlimFaas' own programs
	measuredAt      time.Time
	replicasChanged bool // since the last report
}

type functionState struct {
	workload         *workload.Function
	reportedReplicas *wire.StatsLevel
	coldStartBeganAt time.Time // zero unless a cold start is in progress
	changedAt        time.Time
	samples          usageSamples
}

// reset forgets what was sent, so that the next reportChanges sends everything.
func (r *deltaReporter) reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.functions = nil
	r.systemSamples = usageSamples{}
}

// reportChanges emits the changes of all functions, and returns the number of functions. A function that has
// exited for good is reported as removed, so that it does not count as scaled to zero.
func (r *deltaReporter) reportChanges(now time.Time) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	functions := r.workloads().Functions
	if r.functions == nil {
		r.reportTermStart(now, functions)
	}
	for name, current := range functions {
		if !current.RanToCompletion {
			r.reportFunction(now, name, current)
		}
	}
	for name, f := range r.functions {
		if current := functions[name]; current == nil || current.RanToCompletion {
			r.reportSamples(now, name, &f.samples)
			r.emit(now, &wire.StatsEntry{Function: name, What: &wire.StatsEntry_Gone{Gone: true}})
			delete(r.functions, name)
		}
	}
	return len(functions)
}

// reportTermStart emits the entry that opens a leadership term. It lists the existing functions by the CRC-32
// of their names.
func (r *deltaReporter) reportTermStart(now time.Time, functions map[string]*workload.Function) {
	r.functions = make(map[string]*functionState, len(functions))
	termStart := &wire.StatsBeginning{}
	for name, current := range functions {
		if !current.RanToCompletion {
			termStart.Functions = append(termStart.Functions, crc32.ChecksumIEEE([]byte(name)))
		}
	}
	r.emit(now, &wire.StatsEntry{What: &wire.StatsEntry_Begins{Begins: termStart}})
}

func (r *deltaReporter) reportFunction(now time.Time, name string, current *workload.Function) {
	f := r.functions[name]
	switch {
	case f == nil:
		f = &functionState{}
		r.functions[name] = f
	case f.workload == current:
		return
	case current.DesiredReplicas == 0:
		f.coldStartBeganAt = time.Time{}
	case !current.ScaledFromZeroAt.Equal(f.workload.ScaledFromZeroAt):
		f.coldStartBeganAt = current.ScaledFromZeroAt
	}
	f.workload = current
	f.changedAt = now
	replicas := &wire.StatsLevel{
		Replicas:        uint32(current.DesiredReplicas),
		Namespace:       current.Namespace,
		ReplicasAtStart: uint32(current.Spec.ActiveReplicas()),
	}
	if !proto.Equal(replicas, f.reportedReplicas) {
		f.reportedReplicas = replicas
		r.replicasChanged = true
		r.emit(now, &wire.StatsEntry{Function: name, What: &wire.StatsEntry_Level{Level: replicas}})
	}
	if !f.coldStartBeganAt.IsZero() && current.ReadyReplicas() > 0 {
		coldStartSeconds := float32(now.Sub(f.coldStartBeganAt).Seconds())
		r.emit(now, &wire.StatsEntry{Function: name, What: &wire.StatsEntry_WakeSeconds{WakeSeconds: coldStartSeconds}})
		f.coldStartBeganAt = time.Time{}
	}
}

// recordUsage records a measurement of CPU and memory. The statistics estimate what scaling to zero saves,
// which is only the CPU time of an idle replica. CPU usage therefore counts only if the function had no calls
// or starts since the previous measurement.
func (r *deltaReporter) recordUsage(now time.Time, measurement orchestrator.Usage, loads map[string]demand.Load) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, f := range r.functions {
		resources, isMeasured := measurement.PerReplica[f.workload.Key]
		if !isMeasured {
			continue
		}
		load := loads[name]
		// Values taken from a pod's resource requests do not depend on its load. Negative Cores means
		// unknown.
		if !resources.FromResourceRequests &&
			(load.HasOpenCalls() || load.LastActiveAt.After(r.measuredAt) || f.changedAt.After(r.measuredAt)) {
			resources.Cores = -1
		}
		f.samples.add(resources)
	}
	if measurement.SlimFaasTotal != (orchestrator.Resources{}) {
		r.systemSamples.add(measurement.SlimFaasTotal)
	}
	r.measuredAt = now
}

// finishReport adds the pending measurements to a report. They are sent along with replica changes, and on
// their own only if needsReport is set. isFinalReport marks the last report of the leadership term.
func (r *deltaReporter) finishReport(now time.Time, isFinalReport bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, f := range r.functions {
		if r.replicasChanged || isFinalReport || f.samples.needsReport {
			r.reportSamples(now, name, &f.samples)
		}
	}
	if r.replicasChanged || isFinalReport || r.systemSamples.needsReport {
		r.reportSamples(now, "", &r.systemSamples)
	}
	r.replicasChanged = false
	if isFinalReport {
		r.emit(now, &wire.StatsEntry{What: &wire.StatsEntry_Ends{Ends: true}})
	}
}

func (r *deltaReporter) reportSamples(now time.Time, name string, s *usageSamples) {
	if resources := s.takeMeans(); resources != nil {
		r.emit(now, &wire.StatsEntry{Function: name, What: &wire.StatsEntry_Use{Use: resources}})
	}
}

// usageSamples accumulates the measurements that have not been sent yet.
type usageSamples struct {
	bytes, microcores meanAccumulator
	lastSample        orchestrator.Resources
	needsReport       bool // a value is known for the first time, or a resource request changed
}

func (s *usageSamples) add(resources orchestrator.Resources) {
	if resources.FromResourceRequests {
		if resources == s.lastSample {
			return
		}
		*s = usageSamples{}
	}
	s.lastSample = resources
	s.needsReport = s.needsReport || !s.bytes.everSampled ||
		(resources.Cores >= 0 && !s.microcores.everSampled)
	s.bytes.add(resources.MemoryBytes)
	if resources.Cores >= 0 {
		s.microcores.add(int64(resources.Cores * 1e6))
	}
}

// takeMeans returns the means and starts over. It returns nil if there are no samples.
func (s *usageSamples) takeMeans() *wire.StatsUse {
	s.needsReport = false
	if s.bytes.count == 0 {
		return nil
	}
	return &wire.StatsUse{
		Bytes:       s.bytes.takeMean(),
		Microcores:  s.microcores.takeMean(),
		Requested:   s.lastSample.FromResourceRequests,
		KeepsMemory: s.lastSample.RetainsMemoryWhileAsleep,
	}
}

type meanAccumulator struct {
	total, count int64
	everSampled  bool // there has been a sample
}

func (a *meanAccumulator) add(value int64) {
	*a = meanAccumulator{total: a.total + value, count: a.count + 1, everSampled: true}
}

func (a *meanAccumulator) takeMean() *wire.StatsMean {
	mean := &wire.StatsMean{Value: a.total / max(1, a.count), Samples: a.count}
	a.total = 0
	a.count = 0
	return mean
}
