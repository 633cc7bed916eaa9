package app

import (
	"context"
	"crypto/tls"

	"github.com/slimfaas/slimfaas/queue/internal/dispatch"
	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/naming"
	"github.com/slimfaas/slimfaas/queue/internal/rpc"
	"github.com/slimfaas/slimfaas/shared/table"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxReplicaNameLen is the length in bytes above which a replica is ignored. SlimFaas generates no such
// names, and they would not fit into a Raft command.
const maxReplicaNameLen = 512

// tableAdapter presents the function table to the dispatcher.
type tableAdapter struct {
	table *table.Table
	names *naming.Resolver
}

func (a tableAdapter) Synced() bool { return a.table.Synced() }

func (a tableAdapter) Function(stored string) (dispatch.Function, bool) {
	e, ok := a.names.Lookup(stored)
	if !ok {
		return dispatch.Function{Name: stored}, false
	}
	return toDispatchFunction(stored, e), true
}

func (a tableAdapter) ByTableName(name string) (dispatch.Function, bool) {
	e, ok := a.table.Get(name)
	if !ok {
		return dispatch.Function{Name: name}, false
	}
	return toDispatchFunction(a.names.Stored(name, e.Record.GetWorkload()), e), true
}

// toDispatchFunction converts a table entry whose calls are stored under the given name.
func toDispatchFunction(stored string, e *table.Entry) dispatch.Function {
	f := dispatch.Function{Name: stored, TableName: e.Record.GetName(), Workload: e.Record.GetWorkload(), Spec: e.Spec}
	if len(e.Record.GetAwaited()) > 0 {
		return f // no replica counts as ready until the function's dependencies are
	}
	for _, r := range e.Record.GetReplicas() {
		if r.GetState() == wire.ReplicaState_REPLICA_STATE_READY && r.GetName() != "" &&
			len(r.GetName()) <= maxReplicaNameLen {
			f.Ready = append(f.Ready, r.GetName())
			if worker := r.GetWorker(); worker != nil {
				if f.WorkerSessions == nil {
					f.WorkerSessions = map[string]uint64{}
				}
				f.WorkerSessions[r.GetName()] = worker.GetSession()
			}
		}
	}
	return f
}

// initTableFollower sets up the follower that keeps the local copy of the function table current. It pulls
// from the leading scaler and falls back to the other queue nodes.
func (a *App) initTableFollower(tlsConfig *tls.Config) {
	a.puller = rpc.NewPuller(a.secrets.tokens[rpc.RoleQueue], tlsConfig, func() string {
		if leader := a.follower.Leader(); leader != nil {
			return leader.GetLeaderApi()
		}
		return a.leadingScalerAddress()
	}, a.peerAPIAddresses)
	a.follower = &table.Follower{Table: a.table, Bus: a.busClient, Name: a.config.Name, Pull: a.puller.Pull, Log: a.log}
}

// leadingScalerAddress returns the API address (host:port) of the scaler that holds the scaler lock in this
// node's applied state, or "" if none does. When the bus is down, this is the only way to find the leading
// scaler.
func (a *App) leadingScalerAddress() (address string) {
	a.node.View(func(m *fsm.Machine) {
		var holder uint64
		for _, l := range m.Locks() {
			if l.Name == wire.ScalerLock {
				holder = l.Session
			}
		}
		for _, s := range m.Sessions() {
			if s.ID == holder && !s.Expired {
				address = s.Address
			}
		}
	})
	return address
}

// notifyTableSynced waits for the first full sync of the function table and then notifies the dispatcher.
func (a *App) notifyTableSynced(ctx context.Context) error {
	if a.table.WaitSynced(ctx) == nil {
		a.dispatcher.TableSynced()
	}
	return nil
}
