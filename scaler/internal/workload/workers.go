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
func (f *Set) UpdateWorkers(list *wire.WatchWorkersResponse) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.applyWorkers(list) {
		f.invalidateView()
	}
}

// ConnectedWorkers returns the number of workers of all functions.
func (f *Set) ConnectedWorkers() (n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, fn := range f.workers {
		n += fn.Wanted
	}
	return n
}

// applyWorkers applies a list and reports whether anything has changed. The caller holds mu.
func (f *Set) applyWorkers(list *wire.WatchWorkersResponse) (changed bool) {
	if f.workers == nil {
		f.workers = map[string]*Function{}
	}
	workers := map[string][]*wire.Worker{}
	for _, w := range list.GetWorkers() {
		workers[w.GetFunction()] = append(workers[w.GetFunction()], w)
	}
	removed := list.GetRemoved()
	if !list.GetPartial() {
		removed = f.unlistedWorkers(list)
	}
	for _, record := range list.GetFunctions() {
		changed = f.putWorkers(record, workers[record.GetName()]) || changed
	}
	for _, name := range slices.Concat(removed, f.departed.expired(list.GetNowUnixMs())) {
		delete(f.workers, name)
		delete(f.departed.records, name)
		f.departed.markChanged(name)
		changed = true
	}
	return changed
}

// unlistedWorkers returns the known names that a complete list lacks.
func (f *Set) unlistedWorkers(list *wire.WatchWorkersResponse) []string {
	listed := make(map[string]bool, len(list.GetFunctions()))
	for _, record := range list.GetFunctions() {
		listed[record.GetName()] = true
	}
	known := slices.AppendSeq(slices.Collect(maps.Keys(f.workers)), maps.Keys(f.departed.records))
	return slices.DeleteFunc(known, func(name string) bool { return listed[name] })
}

// putWorkers stores one function with all of its workers, and reports whether it has changed.
func (f *Set) putWorkers(record *wire.WorkerFunction, workers []*wire.Worker) bool {
	name := record.GetName()
	if len(workers) == 0 {
		if !f.departed.put(record) {
			return false
		}
		delete(f.workers, name)
		delete(f.idle, name)
		return true
	}
	delete(f.departed.records, name)
	fn := f.withWorkloadNamespace(f.newWorkerFunction(record, workers))
	if old := f.workers[name]; old != nil {
		fn.FirstSeen = old.FirstSeen
		if reflect.DeepEqual(old, fn) {
			return false // keep the old pointer, so that the leader builds no new record
		}
	}
	f.workers[name] = fn
	return true
}

// InheritWorkers takes the workers from the previous leader's table, unless the queue has already reported
// them. Otherwise a new leader would delete their functions while the queue has no majority.
func (f *Set) InheritWorkers(records []*wire.FunctionRecord) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.workers != nil {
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
	f.applyWorkers(list)
	f.view = nil
}

// newWorkerFunction builds the Function for a registration and its connected workers.
func (f *Set) newWorkerFunction(record *wire.WorkerFunction, workers []*wire.Worker) *Function {
	fn := &Function{
		Workload: orchestrator.Workload{
			Key: wire.KindWorker + "/" + record.GetName(), Name: record.GetName(), Kind: wire.KindWorker,
			Namespace: cmp.Or(record.GetNamespace(), f.Namespace), Wanted: len(workers),
			Fixed: true, FixedBy: "workers, which dial in",
		},
		FirstSeen: f.now(), TrustsOtherNamespaces: f.NamespacesTrustEachOther || f.Namespace == "",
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
func (f *Set) addWorkers(functions map[string]*Function) {
	before := f.departed.namespace
	f.departed.updateFromWorkloads(functions)
	if f.Namespace == "" && f.departed.namespace != before {
		f.departed.markAllChanged()
	}
	f.loadDeparted(functions)
	for _, group := range []map[string]*Function{f.workers, f.idle} {
		for name, fn := range group {
			if functions[name] == nil && !isAliasOfWorkload(functions, name) {
				group[name] = f.withWorkloadNamespace(fn)
				functions[name] = group[name]
			}
		}
	}
}

// withWorkloadNamespace returns the function in the namespace of the workloads, if the orchestrator has a single namespace.
func (f *Set) withWorkloadNamespace(fn *Function) *Function {
	if f.Namespace != "" || fn.Namespace == f.departed.namespace {
		return fn
	}
	placed := *fn
	placed.Namespace = f.departed.namespace
	return &placed
}
