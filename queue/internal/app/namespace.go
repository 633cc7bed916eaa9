package app

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/naming"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/table"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// onTableChange notifies the dispatcher of a change in the function table. It uses the names under which the
// affected calls are stored, which can differ from the name in the table (see package naming).
func (a *App) onTableChange(e *table.Entry) {
	for _, stored := range a.names.TableChanged(e.Record) {
		a.dispatcher.FunctionChanged(stored)
	}
	if e.Record.GetWorkload() != "" && !a.names.HasHome() {
		a.workloadSeen.Send()
	}
}

// recordHomeNamespace writes the home namespace to the Raft log once, when the table first has a Kubernetes
// workload. The home namespace is the one whose calls are stored under unqualified function names (see
// package naming). It runs on the leader.
func (a *App) recordHomeNamespace(ctx context.Context) {
	a.node.View(a.names.Load)
	if a.names.HasHome() || a.table.WaitSynced(ctx) != nil {
		return
	}
	record := a.findWorkload()
	for ; record == nil; record = a.findWorkload() {
		select {
		case <-a.workloadSeen:
		case <-ctx.Done():
			return
		}
	}
	setHome := naming.RecordHome(record, time.Now())
	for {
		_, _, err := a.node.Propose(ctx, []raftcmd.Command{setHome})
		a.node.View(a.names.Load)
		if a.names.HasHome() {
			break
		}
		a.log.Debug("recording the home namespace failed, retrying", "err", err)
		if !notify.Pause(ctx, time.Second) {
			return
		}
	}
	for _, e := range a.table.All() { // the watched namespaces may have changed meanwhile
		a.dispatcher.FunctionChanged(e.Record.GetName())
		a.dispatcher.FunctionChanged(a.names.Stored(e.Record.GetName(), e.Record.GetWorkload()))
	}
}

// findWorkload returns the record of a Kubernetes workload from the earliest scaler that has one in the table, or nil.
func (a *App) findWorkload() *wire.FunctionRecord {
	var found *wire.FunctionRecord
	for _, e := range a.table.All() {
		r := e.Record
		if r.GetWorkload() != "" && (found == nil || r.GetVersion().GetEpoch() < found.GetVersion().GetEpoch()) {
			found = r
		}
	}
	return found
}
