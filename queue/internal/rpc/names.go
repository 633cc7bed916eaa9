package rpc

import (
	"context"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	workerfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	"github.com/slimfaas/slimfaas/queue/internal/naming"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// storedNameForNewCall returns the name under which a new call of a function is stored. That name can include the
// namespace, so that stored calls stay with their workload when the function's public name, the one in URLs, changes.
// workload is "name.namespace" according to the sender; if it is empty, this node's function table is used.
func (s *Server) storedNameForNewCall(ctx context.Context, function, workload string) (string, error) {
	if workload == "" {
		e, ok := s.config.Table.Get(function)
		if !ok {
			return function, nil
		}
		workload = e.Record.GetWorkload()
	}
	if workload != "" && !s.config.Names.HasHomeNamespace() {
		// Stored names are relative to the home namespace, whose workloads are stored without a namespace
		// suffix. A node that is about to become the leader may not have applied the Raft entry that records
		// it yet.
		err := s.config.Node.ReadBarrier(ctx)
		if err != nil {
			return "", err
		}
		s.config.Node.View(s.config.Names.LoadHomeNamespace)
	}
	return s.config.Names.StoredName(function, workload), nil
}

// checkNameOwner returns why a call must not be stored under storedName, or "". It keeps the calls of workers and of a
// workload of another namespace apart, if both have that name.
func (s *Server) checkNameOwner(a *wire.Accept, id raftcmd.ID, storedName string) (code wire.Code, reason string) {
	const changingOwner = "the function's name is passing from workers to a workload"
	names := s.config.Names
	var workers *wire.FunctionRecord // nil unless the call is for workers
	if a.GetWorkload() == "" && names.HasHomeNamespace() {
		if e, ok := s.config.Table.Get(a.GetFunction()); ok && e.Record.GetKind() == wire.KindWorker {
			workers = e.Record
		}
	}
	if workers == nil && !names.IsWorkerName(storedName) {
		return wire.Code_CODE_OK, ""
	}
	workload, ok := names.WorkloadOf(storedName)
	if !ok {
		if a.GetWorkload() != "" { // the edge's function table differs from this node's
			return wire.Code_CODE_UNAVAILABLE, changingOwner
		}
		return wire.Code_CODE_OK, ""
	}
	holdReason := names.HoldReason(workload.Record)
	isForForeignWorkers := workers != nil && naming.IsForeign(workload.Record, workers.GetNamespace())
	if holdReason == "" && !isForForeignWorkers {
		return wire.Code_CODE_OK, ""
	}
	var isRetry, isInUse bool
	s.config.Node.View(func(m *fsm.Machine) {
		_, isRetry = m.Call(id)
		isInUse = workerfsm.IsInUse(m, storedName)
	})
	staysWithWorkers := holdReason != "" && isInUse
	switch {
	case isRetry, workers != nil && staysWithWorkers:
		return wire.Code_CODE_OK, ""
	case workers != nil:
		return wire.Code_CODE_STALE, "a workload of another namespace has taken the name. Give the workers another name"
	case staysWithWorkers:
		return wire.Code_CODE_STALE, holdReason
	}
	return wire.Code_CODE_UNAVAILABLE, changingOwner // the edge retries
}

// resolveStoredName returns the name under which a function's calls are stored, given the name that an
// operator or an edge uses.
func (s *Server) resolveStoredName(function string) (storedName string) {
	s.config.Node.View(func(m *fsm.Machine) { storedName = s.config.Names.StoredNameFromPublic(m, function) })
	return storedName
}

// PublicName converts the name under which a function's calls are stored to the name that operators see.
// It implements part of httpapi.Queue.
func (l leaderAPI) PublicName(storedName string) string {
	return l.config.Names.PublicName(storedName)
}

// IsPaused implements part of httpapi.Queue.
func (l leaderAPI) IsPaused(function string) bool {
	e, ok := l.config.Table.Get(function)
	return ok && e.Record.GetPausedBy() != ""
}

// nameUsage returns what is stored under each of the function names.
func (s *Server) nameUsage(m *fsm.Machine, functions []string) map[string]*wire.NameUsage {
	usage := make(map[string]*wire.NameUsage, len(functions))
	for _, function := range functions {
		name := s.config.Names.StoredNameFromPublic(m, function)
		usage[function] = &wire.NameUsage{HasCalls: workerfsm.HasStoredCalls(m, name), InUse: workerfsm.IsInUse(m, name)}
	}
	return usage
}
