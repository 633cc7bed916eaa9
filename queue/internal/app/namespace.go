package app

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	workerfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	"github.com/slimfaas/slimfaas/queue/internal/naming"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// onTableChange notifies the dispatcher of a change in the function table. The dispatcher knows a function by
// the name under which its calls are stored, which can differ from the name in the function table (see
// package naming).
func (a *App) onTableChange(entry *functiontable.Entry) {
	for _, storedName := range a.nameResolver.ApplyTableChange(entry.Record) {
		a.dispatcher.OnFunctionChanged(storedName)
	}
	if entry.Record.GetWorkload() != "" && !a.nameResolver.HasHomeNamespace() {
		// Wake recordHomeNamespace. The signal means "there is a Kubernetes workload, and the home namespace
		// is still unset".
		a.homeNamespaceNeeded.Send()
	}
}

// loadWorkerNames tells the resolver which names workers have, if a log entry or a snapshot has changed them.
func (a *App) loadWorkerNames(_ uint64, changes []fsm.Change) {
	hasChanged := changes == nil
	for i := 0; i < len(changes) && !hasChanged; i++ {
		hasChanged = changes[i].Topic == fsm.TopicKind && changes[i].KindChange.Kind == workerfsm.Kind.Number
	}
	if !hasChanged {
		return
	}
	var affected []string
	a.node.View(func(m *fsm.Machine) { affected = a.nameResolver.LoadWorkerNames(m) })
	for _, storedName := range affected {
		a.streams.OnNameOwnerChanged()
		a.dispatcher.OnFunctionChanged(storedName)
	}
}

// recordHomeNamespace writes the home namespace to the Raft log once, when the function table first has a
// Kubernetes workload. The home namespace is the one whose calls are stored under unqualified function names
// (see package naming). It runs on the leader.
func (a *App) recordHomeNamespace(ctx context.Context) {
	// Load the home namespace from the replicated state, in case an earlier leader recorded it.
	a.node.View(a.nameResolver.LoadHomeNamespace)
	if a.nameResolver.HasHomeNamespace() || a.functionTable.WaitSynced(ctx) != nil {
		return
	}
	record := a.findOldestWorkload()
	for ; record == nil; record = a.findOldestWorkload() {
		select {
		// onTableChange has seen a Kubernetes workload.
		case <-a.homeNamespaceNeeded:
		case <-ctx.Done():
			return
		}
	}
	setHome := naming.HomeNamespaceCommand(record, time.Now())
	for {
		_, _, err := a.node.Propose(ctx, []raftcmd.Command{setHome})
		a.node.View(a.nameResolver.LoadHomeNamespace)
		if a.nameResolver.HasHomeNamespace() {
			break
		}
		a.log.Debug("recording the home namespace failed, retrying", "err", err)
		if !notify.Sleep(ctx, time.Second) {
			return
		}
	}
	// A function's stored name equaled its name in the table until now, but from here on depends on the home
	// namespace. The two can differ if the scaler began to watch other namespaces during the proposal. So
	// make the dispatcher look up every function again, under its table name and its stored name.
	for _, entry := range a.functionTable.All() {
		a.dispatcher.OnFunctionChanged(entry.Record.GetName())
		a.dispatcher.OnFunctionChanged(a.nameResolver.StoredName(entry.Record.GetName(), entry.Record.GetWorkload()))
	}
}

// findOldestWorkload returns the function record of a Kubernetes workload, or nil if the function table has
// none. It prefers the record that the earliest leader among the scalers wrote, which is the one with the
// lowest epoch in its version.
func (a *App) findOldestWorkload() *wire.FunctionRecord {
	var oldest *wire.FunctionRecord
	for _, entry := range a.functionTable.All() {
		r := entry.Record
		if r.GetWorkload() != "" && (oldest == nil || r.GetVersion().GetEpoch() < oldest.GetVersion().GetEpoch()) {
			oldest = r
		}
	}
	return oldest
}
