package workload

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxRecentDisconnected is how many disconnected functions stay in the Snapshot even though nothing depends
// on them, and so keep their metrics and statistics.
const maxRecentDisconnected = 32

// disconnectedFunctions holds the functions that are served by workers (processes that connect to an edge),
// and whose workers have all disconnected. There can be tens of thousands and they need no scaling decisions,
// so most stay out of the Snapshot, which every reconcile pass reads in full. The leader publishes each one
// once, when TakeWorkerChanges reports it.
type disconnectedFunctions struct {
	records          map[string]*wire.WorkerFunction
	lastSpec         []byte          // of the record stored last; equal specifications share its memory
	recentNames      []string        // most recently disconnected or asked for, oldest first
	nextExpiryUnixMs int64           // no record expires before this time
	shadowedNames    map[string]bool // names that equal a workload's name.namespace, which takes precedence
	namespace        string          // of all workloads, if the orchestrator has only one
	changedNames     map[string]bool // since the last TakeWorkerChanges; nil if changes are not tracked
}

func (d *disconnectedFunctions) markChanged(name string) {
	if d.changedNames != nil {
		d.changedNames[name] = true
	}
}

func (d *disconnectedFunctions) markAllChanged() {
	for name := range d.records {
		d.markChanged(name)
	}
}

func (d *disconnectedFunctions) markRecent(name string) {
	d.recentNames = append(slices.DeleteFunc(d.recentNames, func(other string) bool { return other == name }), name)
	if len(d.recentNames) > maxRecentDisconnected {
		d.recentNames = slices.Delete(d.recentNames, 0, 1)
	}
}

// put stores a record, and reports whether it is new or differs.
func (d *disconnectedFunctions) put(record *wire.WorkerFunction) bool {
	name, old := record.GetName(), d.records[record.GetName()]
	if old != nil && old.GetUntilUnixMs() == record.GetUntilUnixMs() && old.GetNamespace() == record.GetNamespace() &&
		old.GetMaxMessage() == record.GetMaxMessage() && old.GetListsStreams() == record.GetListsStreams() &&
		slices.Equal(old.GetSpecification(), record.GetSpecification()) {
		return false
	}
	if d.records == nil {
		d.records = map[string]*wire.WorkerFunction{}
	}
	if !slices.Equal(d.lastSpec, record.GetSpecification()) {
		d.lastSpec = record.GetSpecification()
	}
	record = &wire.WorkerFunction{
		Name:          name,
		Namespace:     record.GetNamespace(),
		Specification: d.lastSpec,
		UntilUnixMs:   record.GetUntilUnixMs(),
		MaxMessage:    record.GetMaxMessage(),
		ListsStreams:  record.GetListsStreams(),
	}
	d.records[name], d.nextExpiryUnixMs = record, min(d.nextExpiryUnixMs, record.GetUntilUnixMs())
	d.markChanged(name)
	d.markRecent(name)
	return true
}

// takeExpiredNames returns the names whose records have expired. It reads all records only when one of them may
// have.
func (d *disconnectedFunctions) takeExpiredNames(nowUnixMs int64) (names []string) {
	if nowUnixMs == 0 || nowUnixMs < d.nextExpiryUnixMs {
		return nil
	}
	d.nextExpiryUnixMs = math.MaxInt64
	for name, record := range d.records {
		if expiresAtUnixMs := record.GetUntilUnixMs(); expiresAtUnixMs <= nowUnixMs {
			names = append(names, name)
		} else {
			d.nextExpiryUnixMs = min(d.nextExpiryUnixMs, expiresAtUnixMs)
		}
	}
	return names
}

// updateFromWorkloads recomputes namespace and shadowedNames from the workloads of a new Snapshot.
func (d *disconnectedFunctions) updateFromWorkloads(workloads map[string]*Function) {
	namespace, shadowed := "", map[string]bool{}
	for name, fn := range workloads {
		namespace = max(namespace, fn.Namespace)
		if record := d.records[name+"."+fn.Namespace]; record != nil {
			shadowed[record.GetName()] = true
		}
	}
	if !maps.Equal(d.shadowedNames, shadowed) {
		for name := range d.shadowedNames {
			d.markChanged(name)
		}
		for name := range shadowed {
			d.markChanged(name)
		}
	}
	d.namespace = namespace
	d.shadowedNames = shadowed
}

// selectDisconnected sets s.visibleDisconnected to the disconnected functions that belong in the Snapshot:
// the recent ones, and those that another function depends on. The caller holds mu.
func (s *Set) selectDisconnected(workloads map[string]*Function) {
	selected := map[string]*Function{}
	selectNames := func(names []string) {
		for _, name := range names {
			if record := s.disconnected.records[name]; record != nil {
				selected[name] = s.visibleDisconnected[name]
				if selected[name] == nil {
					selected[name] = s.newWorkerFunction(record, nil)
				}
			}
		}
	}
	selectNames(s.disconnected.recentNames)
	for _, functions := range []map[string]*Function{workloads, s.workerFunctions} {
		for _, fn := range functions {
			for _, name := range fn.Spec.DependsOn {
				selectNames([]string{name, name + "." + fn.Namespace, name + "." + s.Namespace})
			}
		}
	}
	s.visibleDisconnected = selected
}

// IncludeDisconnected brings a disconnected function back into the Snapshot, until more recent ones displace
// it. Other names are ignored.
func (s *Set) IncludeDisconnected(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.disconnected.records[name] != nil && s.visibleDisconnected[name] == nil {
		s.disconnected.markRecent(name)
		s.invalidateSnapshot()
	}
}

// IsDisconnected reports whether name is a function whose workers have all disconnected.
func (s *Set) IsDisconnected(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.disconnected.records[name] != nil
}

// TakeWorkerChanges returns the names of the disconnected functions that were added, changed or removed since
// the last call. The first call, and the first after StopTrackingWorkerChanges, returns all of them.
func (s *Set) TakeWorkerChanges() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.disconnected.changedNames == nil {
		s.disconnected.changedNames = map[string]bool{}
		s.disconnected.markAllChanged()
	}
	if len(s.disconnected.changedNames) == 0 {
		return nil
	}
	names := slices.Collect(maps.Keys(s.disconnected.changedNames))
	s.disconnected.changedNames = map[string]bool{}
	return names
}

// StopTrackingWorkerChanges stops collecting changes for TakeWorkerChanges.
func (s *Set) StopTrackingWorkerChanges() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.disconnected.changedNames = nil
}

// WorkerFunction returns the named function that is served by workers, whether or not it is in the Snapshot.
// It returns nil if there is none, or if the name equals a workload's name.namespace.
func (s *Set) WorkerFunction(name string) *Function {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.snapshot == nil {
		s.snapshot = s.buildSnapshot()
	}
	fn := cmp.Or(s.workerFunctions[name], s.visibleDisconnected[name])
	if record := s.disconnected.records[name]; fn == nil && record != nil {
		fn = s.newWorkerFunction(record, nil)
	}
	if fn == nil || isAliasOfWorkload(s.snapshot.Functions, name) {
		return nil
	}
	return s.withWorkloadNamespace(fn)
}

// isAliasOfWorkload reports whether name is a workload's name.namespace.
func isAliasOfWorkload(functions map[string]*Function, name string) bool {
	shortName, namespace, isQualified := strings.CutLast(name, ".")
	candidate := functions[shortName]
	return isQualified && candidate != nil && candidate.Kind != wire.KindWorker && candidate.Namespace == namespace
}
