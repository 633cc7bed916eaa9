package app

import (
	"context"
	"crypto/tls"

	"github.com/slimfaas/slimfaas/queue/internal/dispatch"
	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/naming"
	"github.com/slimfaas/slimfaas/queue/internal/rpc"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxReplicaNameLen is the length in bytes above which a replica is ignored. SlimFaas generates no such
// names, and they would not fit into a Raft command.
const maxReplicaNameLen = 512

// tableAdapter presents the function table to the dispatcher, which assigns async calls to replicas. The
// function table lists all functions and their replicas. The leading scaler publishes it.
type tableAdapter struct {
	functionTable *functiontable.Table
	nameResolver  *naming.Resolver
}

// Synced reports whether this node has received the complete table.
func (a tableAdapter) Synced() bool { return a.functionTable.Synced() }

// Function looks up a function by the name under which its calls are stored. That name is stable, whereas the
// name in the function table can change with the set of watched Kubernetes namespaces (see package naming).
func (a tableAdapter) Function(storedName string) (dispatch.Function, bool) {
	entry, ok := a.nameResolver.Lookup(storedName)
	if !ok {
		return dispatch.Function{Name: storedName}, false
	}
	return toDispatchFunction(storedName, entry), true
}

// ByTableName looks up a function by its name in the function table.
func (a tableAdapter) ByTableName(name string) (dispatch.Function, bool) {
	entry, ok := a.functionTable.Get(name)
	if !ok {
		return dispatch.Function{Name: name}, false
	}
	// The workload is name.namespace on Kubernetes, and empty elsewhere.
	return toDispatchFunction(a.nameResolver.StoredName(name, entry.Record.GetWorkload()), entry), true
}

// toDispatchFunction converts an entry of the function table whose calls are stored under storedName.
func toDispatchFunction(storedName string, entry *functiontable.Entry) dispatch.Function {
	f := dispatch.Function{
		Name:      storedName,
		TableName: entry.Record.GetName(),
		Workload:  entry.Record.GetWorkload(),
		Spec:      entry.Spec,
		Instances: map[string]string{},
	}
	for _, r := range entry.Record.GetReplicas() {
		f.Instances[r.GetName()] = r.GetInstance()
		if notice := r.GetStopNotice(); notice != "" {
			if f.StopNotices == nil {
				f.StopNotices = map[string]string{}
			}
			f.StopNotices[r.GetName()] = notice
		}
	}
	if len(entry.Record.GetAwaited()) > 0 {
		return f // report no ready replicas, so that no calls are dispatched
	}
	for _, r := range entry.Record.GetReplicas() {
		if r.GetState() == wire.ReplicaState_REPLICA_STATE_READY && r.GetName() != "" &&
			len(r.GetName()) <= maxReplicaNameLen {
			f.ReadyReplicas = append(f.ReadyReplicas, r.GetName())
			// Only the edge to which a worker is connected can reach it. The session identifies that edge.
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

// initTableFollower sets up tableFollower, which keeps the local copy of the function table current.
// tableFollower pulls the table from the leading scaler, and falls back to the other queue nodes.
func (a *App) initTableFollower(tlsConfig *tls.Config) {
	// The function literal returns the API address of the leading scaler.
	a.clusterClient = rpc.NewClusterClient(a.secrets.tokens[rpc.RoleQueue], tlsConfig, func() string {
		if leader := a.tableFollower.Leader(); leader != nil {
			return leader.GetLeaderApi()
		}
		return a.leadingScalerAddress()
	}, a.peerAPIAddresses)
	a.tableFollower = &functiontable.Follower{
		Table: a.functionTable,
		Bus:   a.busClient,
		Name:  a.config.Name,
		Pull:  a.clusterClient.PullTable,
		Log:   a.log,
	}
}

// leadingScalerAddress returns the API address (host:port) of the leading scaler, or "" if there is none.
// Scalers elect their leader with a lock in the queue's replicated state, so this works even when the message
// bus, on which the leader normally announces itself, is down.
func (a *App) leadingScalerAddress() (address string) {
	a.node.View(func(m *fsm.Machine) {
		var holderSessionID uint64
		for _, l := range m.Locks() {
			if l.Name == wire.ScalerLock {
				holderSessionID = l.Session
			}
		}
		for _, s := range m.Sessions() {
			if s.ID == holderSessionID && !s.Expired {
				address = s.Address
			}
		}
	})
	return address
}

// notifyTableSynced waits for the first full sync of the function table and then notifies the dispatcher.
func (a *App) notifyTableSynced(ctx context.Context) error {
	if a.functionTable.WaitSynced(ctx) == nil {
		a.dispatcher.OnTableSynced()
	}
	return nil
}
