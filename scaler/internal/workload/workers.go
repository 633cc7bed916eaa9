package workload

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Workers states all functions that workers serve. No orchestrator knows these functions, and no scaler scales them.
func (f *Set) Workers(list *wire.WatchWorkersResponse) {
	workers := map[string][]*wire.Worker{}
	for _, w := range list.GetWorkers() {
		workers[w.GetFunction()] = append(workers[w.GetFunction()], w)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	all := make(map[string]*Function, len(list.GetFunctions()))
	for _, record := range list.GetFunctions() {
		one := f.served(record, workers[record.GetName()])
		if old := f.workers[one.Name]; old != nil {
			if one.Seen = old.Seen; reflect.DeepEqual(old, one) {
				one = old // the leader writes no record for a function that it has seen
			}
		}
		all[one.Name] = one
	}
	same := maps.Equal(f.workers, all)
	if f.workers = all; !same {
		f.changed()
	}
}

// InheritWorkers takes the workers from the table of the leader before, unless the queue has told of them. A new
// leader would otherwise delete their functions while the queue has no majority.
func (f *Set) InheritWorkers(records []*wire.FunctionRecord) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.workers != nil {
		return
	}
	f.workers = map[string]*Function{}
	for _, record := range records {
		var workers []*wire.Worker
		for _, r := range record.GetReplicas() {
			workers = append(workers, &wire.Worker{
				Id: r.GetInstance(), Edge: r.GetWorker().GetEdge(), Session: r.GetWorker().GetSession(),
				Silent: r.GetState() != wire.ReplicaState_REPLICA_STATE_READY,
			})
		}
		f.workers[record.GetName()] = f.served(&wire.WorkerFunction{
			Name: record.GetName(), Namespace: record.GetNamespace(), Specification: record.GetSpecification(),
		}, workers)
	}
	f.view = nil
}

// served makes the function of a registration.
func (f *Set) served(record *wire.WorkerFunction, workers []*wire.Worker) *Function {
	one := &Function{
		Workload: orchestrator.Workload{
			Key: wire.KindWorker + "/" + record.GetName(), Name: record.GetName(), Kind: wire.KindWorker,
			Namespace: cmp.Or(record.GetNamespace(), f.Namespace), Wanted: len(workers),
			Fixed: true, FixedBy: "workers, which dial in",
		},
		Seen: f.now(), TrustsOtherNamespaces: f.NamespacesTrustEachOther || f.Namespace == "",
	}
	if len(workers) == 0 {
		one.FixedBy += "; none is connected"
	}
	spec, err := function.Decode(record.GetSpecification())
	if err != nil {
		spec.DefaultVisibility, one.Problems = function.Private, []string{err.Error()}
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
		one.Replicas = append(one.Replicas, r)
	}
	spec.MaxMessage = cmp.Or(int64(smallest), spec.MaxMessage) //nolint:gosec // edges bound the size
	one.Spec = &spec
	return one
}

// addWorkers adds the functions of workers to the workloads of a view. A workload keeps its name, also as
// name.namespace. The caller holds mu.
func (f *Set) addWorkers(functions map[string]*Function) {
	namespace := "" // the only one, where Namespace is empty
	for _, one := range f.byKey {
		namespace = max(namespace, one.Namespace)
	}
	for name, one := range f.workers {
		if dot := strings.LastIndexByte(name, '.'); dot >= 0 {
			if other := functions[name[:dot]]; other != nil && other.Kind != wire.KindWorker &&
				other.Namespace == name[dot+1:] {
				continue
			}
		}
		if other := functions[name]; other != nil {
			if one.Wanted > 0 {
				marked := *other
				marked.Warnings = append(slices.Clone(other.Warnings), "workers of the same name get no calls")
				functions[name] = &marked
			}
			continue
		}
		if f.Namespace == "" && one.Namespace != namespace {
			placed := *one
			placed.Namespace = namespace
			one = &placed
		}
		functions[name] = one
	}
}
