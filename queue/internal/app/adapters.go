package app

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/dispatch"
	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/naming"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode"
	rpc "github.com/slimfaas/slimfaas/queue/internal/rpc"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/table"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// nodeAdapter adapts the Raft node to the interfaces of package rpc. It converts errors and membership types.
type nodeAdapter struct{ *raftnode.Node }

// Propose appends commands to the Raft log and returns their results.
func (n nodeAdapter) Propose(ctx context.Context, commands []raftcmd.Command) ([]fsm.Result, uint64, error) {
	results, index, err := n.Node.Propose(ctx, commands)
	return results, index, toRPCError(err)
}

// ReadBarrier waits until a read from the local state is linearizable.
func (n nodeAdapter) ReadBarrier(ctx context.Context) error {
	return toRPCError(n.Node.ReadBarrier(ctx))
}

// toRPCError wraps an error of the Raft node in the matching error of package rpc.
func toRPCError(err error) error {
	var notLeader raftnode.ErrNotLeader
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raftnode.ErrUnknown): // checked first, because it may wrap one of the errors below
		return fmt.Errorf("%w: %w", rpc.ErrUnknown, err)
	case errors.As(err, &notLeader):
		return fmt.Errorf("%w: %w", rpc.ErrNotLeader, err)
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("not handed over: %w", err)
	default:
		return err
	}
}

// apiAddressOf returns the API address of the named member, or "" if there is no such member.
func (n nodeAdapter) apiAddressOf(name string) string {
	for _, m := range n.Members() {
		if m.Name == name {
			return m.APIAddress
		}
	}
	return ""
}

// leaderName returns the name of the leader, or "" if none is known. A newly elected node names itself only
// after it has caught up with the log.
func (n nodeAdapter) leaderName() string {
	leader := n.Leader()
	if leader == n.Name() && !n.IsLeader() {
		return ""
	}
	return leader
}

// leaderHint returns the redirect that tells a client where the leader is.
func (n nodeAdapter) leaderHint() *wire.NotLeader {
	leader := n.leaderName()
	if leader == n.Name() {
		return &wire.NotLeader{} // elected, but not serving yet
	}
	return &wire.NotLeader{LeaderName: leader, LeaderApi: n.apiAddressOf(leader)}
}

// Cluster returns this node's view of the cluster.
func (n nodeAdapter) Cluster() *wire.ClusterResponse {
	c := &wire.ClusterResponse{
		Node: n.Name(), Leader: n.leaderName(), Term: n.Term(), AppliedIndex: n.Applied(), CommitIndex: n.Commit(),
	}
	c.LeaderApi = n.apiAddressOf(c.GetLeader())
	skewed := n.SkewedClocks()
	for _, m := range n.Members() {
		member := memberToWire(m)
		member.ClockSkewMs = skewed[m.Name].Milliseconds()
		member.SilentMs = uint64(n.Silence(m.Name).Milliseconds())
		c.Members = append(c.Members, member)
	}
	return c
}

// maxReplicaNameLen is the length in bytes above which a replica is ignored. SlimFaas generates no such
// names, and they would not fit into a Raft command.
const maxReplicaNameLen = 512

// tableAdapter presents the function table to the dispatcher.
type tableAdapter struct {
	table *table.Table
	names *naming.Resolver
}

func (f tableAdapter) Synced() bool { return f.table.Synced() }

func (f tableAdapter) Function(stored string) (dispatch.Function, bool) {
	e, ok := f.names.Lookup(stored)
	if !ok {
		return dispatch.Function{Name: stored}, false
	}
	return toDispatchFunction(stored, e), true
}

func (f tableAdapter) ByTableName(name string) (dispatch.Function, bool) {
	e, ok := f.table.Get(name)
	if !ok {
		return dispatch.Function{Name: name}, false
	}
	return toDispatchFunction(f.names.Stored(name, e.Record.GetWorkload()), e), true
}

// toDispatchFunction converts a table entry whose calls are stored under the given name.
func toDispatchFunction(stored string, e *table.Entry) dispatch.Function {
	f := dispatch.Function{Name: stored, TableName: e.Record.GetName(), Workload: e.Record.GetWorkload(), Spec: e.Spec}
	if len(e.Record.GetAwaited()) > 0 {
		return f // no replica counts as ready until the function's dependencies are
	}
	for _, r := range e.Record.GetReplicas() {
		if r.GetState() == wire.ReplicaState_REPLICA_STATE_READY && r.GetName() != "" && len(r.GetName()) <= maxReplicaNameLen {
			f.Ready = append(f.Ready, r.GetName())
			if worker := r.GetWorker(); worker != nil {
				if f.Holders == nil {
					f.Holders = map[string]uint64{}
				}
				f.Holders[r.GetName()] = worker.GetSession()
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
			if s.ID == holder && !s.Vanished {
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

// ensureInstallationID gives the installation a random, permanent ID if it has none. It runs on the leader.
func (a *App) ensureInstallationID(ctx context.Context) {
	for {
		var existing string
		a.node.View(func(m *fsm.Machine) { existing = m.Installation() })
		if existing != "" {
			return
		}
		var id [16]byte
		_, _ = rand.Read(id[:]) // never fails
		if _, _, err := a.node.Propose(ctx, []raftcmd.Command{raftcmd.SetInstallation{ID: hex.EncodeToString(id[:])}}); err != nil {
			a.log.Debug("setting the installation ID failed, retrying", "err", err)
		}
		if !notify.Pause(ctx, time.Second) {
			return
		}
	}
}

// checkHealth is the liveness check. It returns an error if the process should be restarted.
func (a *App) checkHealth() error {
	select {
	case <-a.busClient.Closed():
		if !a.draining.Load() {
			return errors.New("the node's own bus connection is gone for good")
		}
	default:
	}
	if hanging := a.node.Hanging(); hanging > 0 {
		return fmt.Errorf("a write to the data directory has been hanging for %s", hanging.Round(time.Second))
	}
	return nil
}

// checkReady is the readiness check. It returns nil if the node is serving and belongs to a cluster that has
// a leader.
func (a *App) checkReady() error {
	if a.draining.Load() {
		return errors.New("stopping")
	}
	var errs []error
	if err := a.bus.Ready(); err != nil {
		errs = append(errs, err)
	}
	isMember, _ := a.node.Member()
	trusted, waitsFor := a.node.Trusted()
	switch contact := a.node.LastContact(); {
	case !trusted:
		errs = append(errs, fmt.Errorf("raft: this node has no vote yet: %s", waitsFor))
	case !isMember && len(a.node.Members()) > 0:
		errs = append(errs, errors.New("raft: no member any more: this node was removed and can be stopped"))
	case a.node.Leader() == "":
		errs = append(errs, errors.New("raft: no leader is known"))
	case a.node.IsLeader() && !a.node.Leading():
		errs = append(errs, errors.New("raft: elected, catching up"))
	case !a.node.IsLeader() && (contact < 0 || contact > a.node.StaleAfter()):
		errs = append(errs, fmt.Errorf("raft: the leader has not been heard for %s", contact.Round(time.Millisecond)))
	}
	return errors.Join(slices.Clip(errs)...)
}
