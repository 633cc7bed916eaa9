package operatorapi

import (
	"context"
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func (o Routes) serveCluster(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), httpapi.QueueTimeout)
	defer cancel()
	membership, err := o.Queue.Cluster(ctx)
	if err != nil {
		o.Log.Warn("reading the cluster status failed", "err", err)
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE,
			"No queue node responded. Check that the queue is running. Sync calls to running replicas are not affected."))
		return
	}
	// The summary of the function table names the scaler that published it. On Kubernetes this is the only
	// source for the leader, because scalers there elect it with a Lease and not with the queue's lock.
	digest := o.Edge.TableDigest()
	status := statusview.Cluster{
		Installation: membership.GetInstallation(),
		Queue: statusview.ClusterQueue{
			Node:         membership.GetNode(),
			Leader:       membership.GetLeader(),
			Term:         membership.GetTerm(),
			AppliedIndex: membership.GetAppliedIndex(),
			CommitIndex:  membership.GetCommitIndex(),
			Members:      []statusview.ClusterMember{},
		},
		Scaler: statusview.ClusterScaler{Leader: digest.GetLeader(), Epoch: digest.GetVersion().GetEpoch()},
	}
	for _, member := range membership.GetMembers() {
		status.Queue.Members = append(status.Queue.Members, statusview.ClusterMember{
			Name:        member.GetName(),
			RaftAddress: member.GetRaftAddress(),
			APIAddress:  member.GetApiAddress(),
			IsVoter:     member.GetVoter(),
		})
	}
	// Each edge has a session in the queue, and the leading scaler may hold a lock there. A session is live
	// unless it has ended or its edge has stopped responding (Vanished). Neither sessions nor locks can be
	// read while the queue has no leader, but the member list is still useful then.
	if state, err := o.Queue.CoordinationState(ctx); err != nil {
		o.Log.Warn("reading sessions and locks failed", "err", err)
	} else {
		status.Edges = []statusview.ClusterEdge{}
		for _, session := range state.GetSessions() {
			if session.GetKind() == wire.SessionKind_SESSION_KIND_EDGE && !session.GetVanished() &&
				session.GetEndedUnixMs() == 0 {
				status.Edges = append(status.Edges, statusview.ClusterEdge{
					Name:    session.GetName(),
					Session: session.GetId(),
					Address: session.GetAddress(),
				})
			}
		}
		for _, lock := range state.GetLocks() {
			if lock.GetName() == wire.ScalerLock {
				status.Scaler.Leader = lock.GetHolder()
			}
		}
	}
	httpapi.WriteJSON(w, status)
}
