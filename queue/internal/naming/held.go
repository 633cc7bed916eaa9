package naming

import (
	"fmt"
	"sync"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A workload's stored name may be one that workers of another namespace have registered. Such a name is held: it does
// not resolve to the workload until the leader deletes the workers' record, which it does once nothing is stored
// under the name.

// unusedStoredName is a name under which nothing is ever stored.
const unusedStoredName = namespaceSeparator

// workerNames copies the owners of worker names from the state machine, whose lock Lookup cannot take.
type workerNames struct {
	namespaces sync.Map // by name; empty for the namespace of SlimFaas

	mu       sync.Mutex // serializes updates
	revision uint64
}

// LoadWorkerNames must be called at the start and after each change of the workers' state. It returns the stored names
// whose Lookup may have changed.
func (r *Resolver) LoadWorkerNames(m *fsm.Machine) (affected []string) {
	r.LoadHomeNamespace(m)
	r.workers.mu.Lock()
	defer r.workers.mu.Unlock()
	state := fsm.StateOf[*worker.State](m)
	names, revision := state.NamesChangedSince(r.workers.revision)
	r.workers.revision = revision
	if names == nil {
		names = map[string]bool{}
		for key := range r.workers.namespaces.Range {
			name, _ := key.(string)
			names[name] = true
		}
		for f := range state.Functions() {
			names[f.Record.GetName()] = true
		}
	}
	for name := range names {
		if namespace, ok := state.NamespaceOf(name); ok {
			r.workers.namespaces.Store(name, namespace)
		} else {
			r.workers.namespaces.Delete(name)
		}
		if _, ok := r.WorkloadOf(name); ok {
			affected = append(affected, name)
		}
	}
	return affected
}

// IsWorkerName reports whether workers have registered a name.
func (r *Resolver) IsWorkerName(name string) bool {
	if r == nil {
		return false
	}
	_, ok := r.workers.namespaces.Load(name)
	return ok
}

// IsHeldAgainst reports whether a name belongs to workers whose calls the workload must not get.
func (r *Resolver) IsHeldAgainst(name string, workload *wire.FunctionRecord) bool {
	if r == nil {
		return false
	}
	value, _ := r.workers.namespaces.Load(name)
	namespace, ok := value.(string)
	return ok && IsForeign(workload, namespace)
}

// IsForeign reports whether a record is that of a Kubernetes workload that is kept apart from a namespace's workers.
func IsForeign(record *wire.FunctionRecord, workerNamespace string) bool {
	switch {
	case record.GetWorkload() == "", record.GetTrustsOtherNamespaces():
		return false
	case workerNamespace != "":
		return workerNamespace != record.GetNamespace()
	}
	// While a single namespace is watched, workers belong to that one.
	watchesSeveral := record.GetName() == record.GetWorkload()
	return watchesSeveral && record.GetNamespace() != record.GetOwnNamespace()
}

// WaitingWorkload returns a workload against which a name is held, as its stored name or its name in the table.
func (r *Resolver) WaitingWorkload(name string) (*functiontable.Entry, bool) {
	if e, ok := r.WorkloadOf(name); ok {
		return e, r.IsHeldAgainst(name, e.Record)
	}
	e, ok := r.table.Get(name)
	return e, ok && r.IsHeldAgainst(name, e.Record)
}

// HoldReason returns why nothing may be stored for a function, or "" unless its stored name is held.
func (r *Resolver) HoldReason(record *wire.FunctionRecord) string {
	storedName := r.StoredName(record.GetName(), record.GetWorkload())
	if !r.IsHeldAgainst(storedName, record) {
		return ""
	}
	return fmt.Sprintf("workers of another namespace hold the name %s while anything is stored under it. "+
		"Rename the workload, or stop the workers, cancel the calls and purge the dead letters of %s, "+
		"and wait for its results and idempotency keys to expire", storedName, r.PublicName(storedName))
}
