package workload

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxRecent is how many departed names stay in the view without being needed, and so keep their metrics and statistics.
const maxRecent = 32

// departedNames holds the departed functions: those whose workers have all disconnected. There can be tens of
// thousands and they need no decisions, so they stay out of the view, which every reconcile pass reads in
// full. The leader publishes each one once, when TakeWorkerChanges reports it.
type departedNames struct {
	records    map[string]*wire.WorkerFunction
	lastSpec   []byte          // of the record stored last; equal specifications share its memory
	recent     []string        // departed or recalled last, oldest first
	nextExpiry int64           // no record expires before this time, in Unix milliseconds
	shadowed   map[string]bool // names that are a workload's name.namespace, as of the last view
	namespace  string          // of all functions if the orchestrator has only one, as of the last view
	changed    map[string]bool // since the last TakeWorkerChanges; nil if changes are not tracked
}

func (d *departedNames) markChanged(name string) {
	if d.changed != nil {
		d.changed[name] = true
	}
}

func (d *departedNames) markAllChanged() {
	for name := range d.records {
		d.markChanged(name)
	}
}

func (d *departedNames) markRecent(name string) {
	d.recent = append(slices.DeleteFunc(d.recent, func(other string) bool { return other == name }), name)
	if len(d.recent) > maxRecent {
		d.recent = slices.Delete(d.recent, 0, 1)
	}
}

// put stores a record, and reports whether it is new or differs.
func (d *departedNames) put(record *wire.WorkerFunction) bool {
	name, old := record.GetName(), d.records[record.GetName()]
	if old != nil && old.GetUntilUnixMs() == record.GetUntilUnixMs() && old.GetNamespace() == record.GetNamespace() &&
		old.GetMaxMessage() == record.GetMaxMessage() && slices.Equal(old.GetSpecification(), record.GetSpecification()) {
		return false
	}
	if d.records == nil {
		d.records = map[string]*wire.WorkerFunction{}
	}
	if !slices.Equal(d.lastSpec, record.GetSpecification()) {
		d.lastSpec = record.GetSpecification()
	}
	record = &wire.WorkerFunction{
		Name: name, Namespace: record.GetNamespace(), Specification: d.lastSpec,
		UntilUnixMs: record.GetUntilUnixMs(), MaxMessage: record.GetMaxMessage(),
	}
	d.records[name], d.nextExpiry = record, min(d.nextExpiry, record.GetUntilUnixMs())
	d.markChanged(name)
	d.markRecent(name)
	return true
}

// expired returns the names whose time is up. It reads all records only when one of them may have expired.
func (d *departedNames) expired(nowUnixMs int64) (names []string) {
	if nowUnixMs == 0 || nowUnixMs < d.nextExpiry {
		return nil
	}
	d.nextExpiry = math.MaxInt64
	for name, record := range d.records {
		if until := record.GetUntilUnixMs(); until <= nowUnixMs {
			names = append(names, name)
		} else {
			d.nextExpiry = min(d.nextExpiry, until)
		}
	}
	return names
}

// updateFromWorkloads recomputes namespace and shadowed from the workloads of a new view.
func (d *departedNames) updateFromWorkloads(workloads map[string]*Function) {
	namespace, shadowed := "", map[string]bool{}
	for name, one := range workloads {
		namespace = max(namespace, one.Namespace)
		if record := d.records[name+"."+one.Namespace]; record != nil {
			shadowed[record.GetName()] = true
		}
	}
	if !maps.Equal(d.shadowed, shadowed) {
		for name := range d.shadowed {
			d.markChanged(name)
		}
		for name := range shadowed {
			d.markChanged(name)
		}
	}
	d.namespace, d.shadowed = namespace, shadowed
}

// loadDeparted makes f.idle hold the departed names that belong in the view: the recent ones, and those that a function
// depends on. The caller holds mu.
func (s *Set) loadDeparted(workloads map[string]*Function) {
	idle := map[string]*Function{}
	load := func(names []string) {
		for _, name := range names {
			if record := s.departed.records[name]; record != nil {
				idle[name] = s.idle[name]
				if idle[name] == nil {
					idle[name] = s.newWorkerFunction(record, nil)
				}
			}
		}
	}
	load(s.departed.recent)
	for _, functions := range []map[string]*Function{workloads, s.workers} {
		for _, one := range functions {
			load(one.Spec.DependsOn)
		}
	}
	s.idle = idle
}

// Recall brings a departed name back into the view for a while. Other names are ignored.
func (s *Set) Recall(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.departed.records[name] != nil && s.idle[name] == nil {
		s.departed.markRecent(name)
		s.invalidateView()
	}
}

// IsDeparted reports whether all workers of a function have left.
func (s *Set) IsDeparted(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.departed.records[name] != nil
}

// TakeWorkerChanges returns the departed names that were added, changed or removed since the last call. The first call,
// and the first after StopWorkerChanges, returns all departed names.
func (s *Set) TakeWorkerChanges() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.departed.changed == nil {
		s.departed.changed = map[string]bool{}
		s.departed.markAllChanged()
	}
	if len(s.departed.changed) == 0 {
		return nil
	}
	names := slices.Collect(maps.Keys(s.departed.changed))
	s.departed.changed = map[string]bool{}
	return names
}

// StopWorkerChanges stops collecting changes for TakeWorkerChanges.
func (s *Set) StopWorkerChanges() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.departed.changed = nil
}

// WorkerFunction returns the function of workers with this name, whether or not it is in the view. It returns nil if
// there is none, or if a workload has the name as name.namespace.
func (s *Set) WorkerFunction(name string) *Function {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.view == nil {
		s.view = s.buildView()
	}
	one := cmp.Or(s.workers[name], s.idle[name])
	if record := s.departed.records[name]; one == nil && record != nil {
		one = s.newWorkerFunction(record, nil)
	}
	if one == nil || isAliasOfWorkload(s.view.Functions, name) {
		return nil
	}
	return s.withWorkloadNamespace(one)
}

// isAliasOfWorkload reports whether name is a workload's name.namespace.
func isAliasOfWorkload(functions map[string]*Function, name string) bool {
	dot := strings.LastIndexByte(name, '.')
	other := functions[name[:max(dot, 0)]]
	return other != nil && other.Kind != wire.KindWorker && other.Namespace == name[dot+1:]
}
