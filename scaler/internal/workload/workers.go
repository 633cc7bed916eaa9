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

// ExpectWorkers marks the functions of workers as unknown until UpdateWorkers or InheritWorkers is called.
func (s *Set) ExpectWorkers() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.workersUnknown = true
	s.invalidateSnapshot()
}

// UpdateWorkers applies the queue's list of the functions that are served by workers: processes that connect
// to an edge themselves. A partial list holds only the changes. No orchestrator knows these functions, and no
// scaler scales them.
func (s *Set) UpdateWorkers(list *wire.WatchWorkersResponse) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.applyWorkerList(list) {
		s.invalidateSnapshot()
	}
}

// ConnectedWorkerCount returns the number of workers of all functions.
func (s *Set) ConnectedWorkerCount() (count int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, fn := range s.workerFunctions {
		count += fn.DesiredReplicas
	}
	return count
}

// applyWorkerList applies a list and reports whether anything has changed. The caller holds mu.
func (s *Set) applyWorkerList(list *wire.WatchWorkersResponse) (changed bool) {
	changed = s.workersUnknown
	s.workersUnknown = false
	if s.workerFunctions == nil {
		s.workerFunctions = map[string]*Function{}
	}
	workers := map[string][]*wire.Worker{}
	for _, w := range list.GetWorkers() {
		workers[w.GetFunction()] = append(workers[w.GetFunction()], w)
	}
	removed := list.GetRemoved()
	if !list.GetPartial() {
		removed = s.unlistedFunctions(list)
	}
	for _, record := range list.GetFunctions() {
		changed = s.putWorkerFunction(record, workers[record.GetName()]) || changed
	}
	for _, name := range slices.Concat(removed, s.disconnected.takeExpiredNames(list.GetNowUnixMs())) {
		delete(s.workerFunctions, name)
		delete(s.disconnected.records, name)
		s.disconnected.markChanged(name)
		changed = true
	}
	return changed
}

// unlistedFunctions returns the known names that a complete list lacks.
func (s *Set) unlistedFunctions(list *wire.WatchWorkersResponse) []string {
	listed := make(map[string]bool, len(list.GetFunctions()))
	for _, record := range list.GetFunctions() {
		listed[record.GetName()] = true
	}
	knownNames := slices.AppendSeq(slices.Collect(maps.Keys(s.workerFunctions)), maps.Keys(s.disconnected.records))
	return slices.DeleteFunc(knownNames, func(name string) bool { return listed[name] })
}

// putWorkerFunction stores one function with all of its workers, and reports whether it has changed.
func (s *Set) putWorkerFunction(record *wire.WorkerFunction, workers []*wire.Worker) bool {
	name := record.GetName()
	if len(workers) == 0 {
		if !s.disconnected.put(record) {
			return false
		}
		delete(s.workerFunctions, name)
		delete(s.visibleDisconnected, name)
		return true
	}
	delete(s.disconnected.records, name)
	fn := s.withWorkloadNamespace(s.newWorkerFunction(record, workers))
	if old := s.workerFunctions[name]; old != nil {
		fn.FirstSeenAt = old.FirstSeenAt
		if reflect.DeepEqual(old, fn) {
			return false // keep the old pointer, so that the leader builds no new record
		}
	}
	s.workerFunctions[name] = fn
	return true
}

// InheritWorkers takes the workers from the previous leader's function table, unless the queue has already
// reported them. Otherwise a new leader would delete their functions while the queue has no majority.
func (s *Set) InheritWorkers(records []*wire.FunctionRecord) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.workerFunctions != nil {
		return
	}
	list := &wire.WatchWorkersResponse{}
	for _, record := range records {
		for _, r := range record.GetReplicas() {
			list.Workers = append(list.Workers, &wire.Worker{
				Id:       r.GetInstance(),
				Function: record.GetName(),
				Edge:     r.GetWorker().GetEdge(),
				Session:  r.GetWorker().GetSession(),
				Silent:   r.GetState() != wire.ReplicaState_REPLICA_STATE_READY,
			})
		}
		list.Functions = append(list.Functions, &wire.WorkerFunction{
			Name:          record.GetName(),
			Namespace:     record.GetNamespace(),
			Specification: record.GetSpecification(),
			ListsStreams:  record.GetListsStreams(),
		})
	}
	s.applyWorkerList(list)
	s.snapshot = nil
}

// newWorkerFunction builds the Function for a registration and its connected workers.
func (s *Set) newWorkerFunction(record *wire.WorkerFunction, workers []*wire.Worker) *Function {
	fn := &Function{
		Workload: orchestrator.Workload{
			Key:               wire.KindWorker + "/" + record.GetName(),
			Name:              record.GetName(),
			Kind:              wire.KindWorker,
			Namespace:         cmp.Or(record.GetNamespace(), s.Namespace),
			DesiredReplicas:   len(workers),
			ExternallyManaged: true,
			ManagedBy:         "WebSocket workers",
		},
		FirstSeenAt:           s.now(),
		TrustsOtherNamespaces: s.NamespacesTrustEachOther || s.Namespace == "",
	}
	if len(workers) == 0 {
		fn.ManagedBy += "; none is connected"
	}
	spec, err := function.Decode(record.GetSpecification())
	if err != nil {
		spec.DefaultVisibility, fn.ConfigErrors = function.Private, []string{err.Error()}
	}
	if _, isValid := spec.Configuration.DefaultAsync.RateLimit.Interval(); !isValid {
		fn.ConfigErrors = append(fn.ConfigErrors, "the workers' configuration has an invalid DefaultAsync.RateLimit, so "+
			`async calls wait: expected attempts per period, such as "100/1m"`)
	}
	slices.SortFunc(workers, func(a, b *wire.Worker) int { return cmp.Compare(a.GetId(), b.GetId()) })
	// The function's message size limit is the smallest among its workers.
	maxMessageBytes := record.GetMaxMessage()
	for i, w := range workers {
		if i == 0 || w.GetMaxMessage() < maxMessageBytes {
			maxMessageBytes = w.GetMaxMessage()
		}
		r := orchestrator.Replica{
			Name:     wire.WorkerName(w.GetId()),
			Instance: w.GetId(),
			Phase:    orchestrator.Ready,
			WasReady: true,
			Worker:   &orchestrator.Worker{EdgeAddress: w.GetEdge(), Session: w.GetSession()},
		}
		if w.GetSilent() {
			r.Phase = orchestrator.NotReady
			r.Detail = "the worker does not respond to pings, or its edge is shutting down"
		}
		fn.Replicas = append(fn.Replicas, r)
	}
	spec.MaxMessage = cmp.Or(int64(maxMessageBytes), spec.MaxMessage) // edges enforce this limit
	spec.StreamsUnknown = !record.GetListsStreams()
	fn.Spec = &spec
	return fn
}

// addWorkerFunctions adds the functions served by workers to a Snapshot's functions. A workload takes
// precedence for its name and for name.namespace. The caller holds mu.
func (s *Set) addWorkerFunctions(functions map[string]*Function) {
	previousNamespace := s.disconnected.namespace
	s.disconnected.updateFromWorkloads(functions)
	if s.Namespace == "" && s.disconnected.namespace != previousNamespace {
		s.disconnected.markAllChanged()
	}
	s.selectDisconnected(functions)
	for _, group := range []map[string]*Function{s.workerFunctions, s.visibleDisconnected} {
		for name, fn := range group {
			if functions[name] == nil && !isAliasOfWorkload(functions, name) {
				group[name] = s.withWorkloadNamespace(fn)
				functions[name] = group[name]
			}
		}
	}
}

// withWorkloadNamespace returns fn, or a copy that is moved into the workloads' namespace if the orchestrator
// has only one.
func (s *Set) withWorkloadNamespace(fn *Function) *Function {
	if s.Namespace != "" || fn.Namespace == s.disconnected.namespace {
		return fn
	}
	moved := *fn
	moved.Namespace = s.disconnected.namespace
	return &moved
}
