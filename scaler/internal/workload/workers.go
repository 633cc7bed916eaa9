package workload

import (
	"cmp"
	"maps"
	"reflect"
	"slices"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// UpdateWorkers applies the queue's list of the functions that workers serve, or its changes if the list is partial. No
// orchestrator knows these functions, and no scaler scales them.
func (s *Set) UpdateWorkers(list *wire.WatchWorkersResponse) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.applyWorkers(list) {
		s.invalidateView()
	}
}

// ConnectedWorkers returns the number of workers of all functions.
func (s *Set) ConnectedWorkers() (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, fn := range s.workers {
		n += fn.Wanted
	}
	return n
}

// applyWorkers applies a list and reports whether anything has changed. The caller holds mu.
func (s *Set) applyWorkers(list *wire.WatchWorkersResponse) (changed bool) {
	if s.workers == nil {
		s.workers = map[string]*Function{}
	}
	workers := map[string][]*wire.Worker{}
	for _, w := range list.GetWorkers() {
		workers[w.GetFunction()] = append(workers[w.GetFunction()], w)
	}
	removed := list.GetRemoved()
	if !list.GetPartial() {
		removed = s.unlistedWorkers(list)
	}
	for _, record := range list.GetFunctions() {
		changed = s.putWorkers(record, workers[record.GetName()]) || changed
	}
	for _, name := range slices.Concat(removed, s.departed.expired(list.GetNowUnixMs())) {
		delete(s.workers, name)
		delete(s.departed.records, name)
		s.departed.markChanged(name)
		changed = true
	}
	return changed
}

// unlistedWorkers returns the known names that a complete list lacks.
func (s *Set) unlistedWorkers(list *wire.WatchWorkersResponse) []string {
	listed := make(map[string]bool, len(list.GetFunctions()))
	for _, record := range list.GetFunctions() {
		listed[record.GetName()] = true
	}
	known := slices.AppendSeq(slices.Collect(maps.Keys(s.workers)), maps.Keys(s.departed.records))
	return slices.DeleteFunc(known, func(name string) bool { return listed[name] })
}

// putWorkers stores one function with all of its workers, and reports whether it has changed.
func (s *Set) putWorkers(record *wire.WorkerFunction, workers []*wire.Worker) bool {
	name := record.GetName()
	if len(workers) == 0 {
		if !s.departed.put(record) {
			return false
		}
		delete(s.workers, name)
		delete(s.idle, name)
		return true
	}
	delete(s.departed.records, name)
	fn := s.withWorkloadNamespace(s.newWorkerFunction(record, workers))
	if old := s.workers[name]; old != nil {
		fn.FirstSeen = old.FirstSeen
		if reflect.DeepEqual(old, fn) {
			return false // keep the old pointer, so that the leader builds no new record
		}
	}
	s.workers[name] = fn
	return true
}

// InheritWorkers takes the workers from the previous leader's table, unless the queue has already reported
// them. Otherwise a new leader would delete their functions while the queue has no majority.
func (s *Set) InheritWorkers(records []*wire.FunctionRecord) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.workers != nil {
		return
	}
	list := &wire.WatchWorkersResponse{}
	for _, record := range records {
		for _, r := range record.GetReplicas() {
			list.Workers = append(list.Workers, &wire.Worker{
				Id: r.GetInstance(), Function: record.GetName(), Edge: r.GetWorker().GetEdge(),
				Session: r.GetWorker().GetSession(), Silent: r.GetState() != wire.ReplicaState_REPLICA_STATE_READY,
			})
		}
		list.Functions = append(list.Functions, &wire.WorkerFunction{
			Name: record.GetName(), Namespace: record.GetNamespace(), Specification: record.GetSpecification(),
		})
	}
	s.applyWorkers(list)
	s.view = nil
}

// newWorkerFunction builds the Function for a registration and its connected workers.
func (s *Set) newWorkerFunction(record *wire.WorkerFunction, workers []*wire.Worker) *Function {
	fn := &Function{
		Workload: orchestrator.Workload{
			Key: wire.KindWorker + "/" + record.GetName(), Name: record.GetName(), Kind: wire.KindWorker,
			Namespace: cmp.Or(record.GetNamespace(), s.Namespace), Wanted: len(workers),
			Fixed: true, FixedBy: "workers, which dial in",
		},
		FirstSeen: s.now(), TrustsOtherNamespaces: s.NamespacesTrustEachOther || s.Namespace == "",
	}
	if len(workers) == 0 {
		fn.FixedBy += "; none is connected"
	}
	spec, err := function.Decode(record.GetSpecification())
	if err != nil {
		spec.DefaultVisibility, fn.Problems = function.Private, []string{err.Error()}
	}
	slices.SortFunc(workers, func(a, b *wire.Worker) int { return cmp.Compare(a.GetId(), b.GetId()) })
	smallest := record.GetMaxMessage()
	for i, w := range workers {
		if i == 0 || w.GetMaxMessage() < smallest {
			smallest = w.GetMaxMessage()
		}
		r := orchestrator.Replica{
			Name: wire.WorkerName(w.GetId()), Instance: w.GetId(), Phase: orchestrator.Ready, WasReady: true,
			Worker: &orchestrator.Worker{Edge: w.GetEdge(), Session: w.GetSession()},
		}
		if w.GetSilent() {
			r.Phase, r.Detail = orchestrator.NotReady, "the worker answers no ping"
		}
		fn.Replicas = append(fn.Replicas, r)
	}
	spec.MaxMessage = cmp.Or(int64(smallest), spec.MaxMessage) //nolint:gosec // edges bound the size
	fn.Spec = &spec
	return fn
}

// addWorkers adds the functions served by workers to a view's functions. A workload takes precedence for its
// name and for name.namespace. The caller holds mu.
func (s *Set) addWorkers(functions map[string]*Function) {
	before := s.departed.namespace
	s.departed.updateFromWorkloads(functions)
	if s.Namespace == "" && s.departed.namespace != before {
		s.departed.markAllChanged()
	}
	s.loadDeparted(functions)
	for _, group := range []map[string]*Function{s.workers, s.idle} {
		for name, fn := range group {
			if functions[name] == nil && !isAliasOfWorkload(functions, name) {
				group[name] = s.withWorkloadNamespace(fn)
				functions[name] = group[name]
			}
		}
	}
}

// withWorkloadNamespace returns the function in the namespace of the workloads, if the orchestrator has a
// single namespace.
func (s *Set) withWorkloadNamespace(fn *Function) *Function {
	if s.Namespace != "" || fn.Namespace == s.departed.namespace {
		return fn
	}
	placed := *fn
	placed.Namespace = s.departed.namespace
	return &placed
}
