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

// books remember what the queue was told, and add an entry for each difference. Safe for concurrent use.
type books struct {
	add  func(time.Time, *wire.StatsEntry)
	view func() *workload.View

	mu         sync.Mutex           // guards the fields below
	functions  map[string]*function // nil: the term has not begun
	own        samples
	measuredAt time.Time
	happened   bool // since the last report
}

type function struct {
	seen    *workload.Function
	level   *wire.StatsLevel
	woken   time.Time // zero: no wake is under way
	changed time.Time
	samples samples
}

// forget what the queue was told, so that the next look tells everything.
func (b *books) forget() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.functions, b.own = nil, samples{}
}

// look at all functions, and say how many there are. One that has finished does not sleep, and counts as gone.
func (b *books) look(now time.Time) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := b.view().Functions
	if b.functions == nil {
		b.begin(now, all)
	}
	for name, seen := range all {
		if !seen.Finished {
			b.see(now, name, seen)
		}
	}
	for name, f := range b.functions {
		if seen := all[name]; seen == nil || seen.Finished {
			b.tell(now, name, &f.samples)
			b.add(now, &wire.StatsEntry{Function: name, What: &wire.StatsEntry_Gone{Gone: true}})
			delete(b.functions, name)
		}
	}
	return len(all)
}

func (b *books) begin(now time.Time, all map[string]*workload.Function) {
	b.functions = make(map[string]*function, len(all))
	beginning := &wire.StatsBeginning{}
	for name, seen := range all {
		if !seen.Finished {
			beginning.Functions = append(beginning.Functions, crc32.ChecksumIEEE([]byte(name)))
		}
	}
	b.add(now, &wire.StatsEntry{What: &wire.StatsEntry_Begins{Begins: beginning}})
}

func (b *books) see(now time.Time, name string, seen *workload.Function) {
	f := b.functions[name]
	switch {
	case f == nil:
		f = &function{}
		b.functions[name] = f
	case f.seen == seen:
		return
	case seen.Wanted == 0:
		f.woken = time.Time{}
	case !seen.Raised.Equal(f.seen.Raised):
		f.woken = seen.Raised
	}
	f.seen, f.changed = seen, now
	level := &wire.StatsLevel{
		Replicas: uint32(seen.Wanted), Namespace: seen.Namespace,
		ReplicasAtStart: uint32(max(1, seen.Spec.ReplicasAtStart, seen.Spec.ReplicasMin)),
	}
	if !proto.Equal(level, f.level) {
		f.level, b.happened = level, true
		b.add(now, &wire.StatsEntry{Function: name, What: &wire.StatsEntry_Level{Level: level}})
	}
	if !f.woken.IsZero() && seen.Ready() > 0 {
		took := float32(now.Sub(f.woken).Seconds())
		b.add(now, &wire.StatsEntry{Function: name, What: &wire.StatsEntry_WakeSeconds{WakeSeconds: took}})
		f.woken = time.Time{}
	}
}

// measured takes a measurement. Sleep saves the processor time of a replica that waits, and not that of calls or
// starts. So processor time counts only where the function had neither since the measurement before.
func (b *books) measured(now time.Time, used orchestrator.Usage, loads map[string]demand.Load) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for name, f := range b.functions {
		use, known := used.Replicas[f.seen.Key]
		if !known {
			continue
		}
		load := loads[name]
		if !use.Requested && (load.Open() || load.Last.After(b.measuredAt) || f.changed.After(b.measuredAt)) {
			use.Cores = -1
		}
		f.samples.add(use)
	}
	if used.Own != (orchestrator.Use{}) {
		b.own.add(used.Own)
	}
	b.measuredAt = now
}

// close a report. Measurements go along with other entries. They make a report only if they are news.
func (b *books) close(now time.Time, last bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for name, f := range b.functions {
		if b.happened || last || f.samples.news {
			b.tell(now, name, &f.samples)
		}
	}
	if b.happened || last || b.own.news {
		b.tell(now, "", &b.own)
	}
	b.happened = false
	if last {
		b.add(now, &wire.StatsEntry{What: &wire.StatsEntry_Ends{Ends: true}})
	}
}

func (b *books) tell(now time.Time, name string, s *samples) {
	if use := s.take(); use != nil {
		b.add(now, &wire.StatsEntry{Function: name, What: &wire.StatsEntry_Use{Use: use}})
	}
}

// samples are measurements that the queue has not been told.
type samples struct {
	bytes, microcores sum
	last              orchestrator.Use
	news              bool // a figure is known for the first time, or a request has changed
}

func (s *samples) add(use orchestrator.Use) {
	if use.Requested {
		if use == s.last {
			return
		}
		*s = samples{}
	}
	s.last, s.news = use, s.news || !s.bytes.known || use.Cores >= 0 && !s.microcores.known
	s.bytes.add(use.Memory)
	if use.Cores >= 0 {
		s.microcores.add(int64(use.Cores * 1e6))
	}
}

// take the means; nil: there is no sample.
func (s *samples) take() *wire.StatsUse {
	s.news = false
	if s.bytes.n == 0 {
		return nil
	}
	return &wire.StatsUse{
		Bytes: s.bytes.take(), Microcores: s.microcores.take(), Requested: s.last.Requested, KeepsMemory: s.last.KeepsMemory,
	}
}

type sum struct {
	total, n int64
	known    bool // there has been a sample
}

func (s *sum) add(value int64) { *s = sum{total: s.total + value, n: s.n + 1, known: true} }

func (s *sum) take() *wire.StatsMean {
	mean := &wire.StatsMean{Value: s.total / max(1, s.n), Samples: s.n}
	s.total, s.n = 0, 0
	return mean
}
