package httpapi

import (
	"context"
	"net/http"

	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// clusterStatus is the response of /cluster.
type clusterStatus struct {
	Installation string        `json:"Installation"`
	Queue        clusterQueue  `json:"Queue"`
	Scaler       clusterScaler `json:"Scaler"`
	Edges        []clusterEdge `json:"Edges"` // null if the sessions could not be read
}

type clusterQueue struct {
	Node         string          `json:"Node"`   // the node that responded
	Leader       string          `json:"Leader"` // empty if unknown
	Term         uint64          `json:"Term"`
	AppliedIndex uint64          `json:"AppliedIndex"`
	CommitIndex  uint64          `json:"CommitIndex"`
	Members      []clusterMember `json:"Members"`
}

type clusterMember struct {
	Name        string `json:"Name"`
	RaftAddress string `json:"RaftAddress"`
	APIAddress  string `json:"ApiAddress"`
	Voter       bool   `json:"Voter"`
}

type clusterScaler struct {
	Leader string `json:"Leader"` // empty if no scaler holds the lock or sends digests
	Epoch  uint64 `json:"Epoch"`  // of this edge's function table
}

type clusterEdge struct {
	Name    string `json:"Name"`
	Session uint64 `json:"Session"`
	Address string `json:"Address"`
}

func (o Operator) serveCluster(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), queueTimeout)
	defer cancel()
	c, err := o.Cluster(ctx)
	if err != nil {
		o.Log.Warn("reading the cluster", "err", err)
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE,
			"No queue node answered. Sync calls to replicas that run go on without the queue."))
		return
	}
	digest := o.Digest() // on Kubernetes, scalers elect by Lease, so only the digest names the leader
	s := clusterStatus{
		Installation: c.GetInstallation(),
		Queue: clusterQueue{
			Node: c.GetNode(), Leader: c.GetLeader(), Term: c.GetTerm(),
			AppliedIndex: c.GetAppliedIndex(), CommitIndex: c.GetCommitIndex(), Members: []clusterMember{},
		},
		Scaler: clusterScaler{Leader: digest.GetLeader(), Epoch: digest.GetVersion().GetEpoch()},
	}
	for _, m := range c.GetMembers() {
		s.Queue.Members = append(s.Queue.Members, clusterMember{
			Name: m.GetName(), RaftAddress: m.GetRaftAddress(), APIAddress: m.GetApiAddress(), Voter: m.GetVoter(),
		})
	}
	// Sessions and locks cannot be read without a queue leader, but the member list is still useful.
	if state, err := o.ReadState(ctx); err != nil {
		o.Log.Warn("reading sessions and locks", "err", err)
	} else {
		s.Edges = []clusterEdge{}
		for _, x := range state.GetSessions() {
			if x.GetKind() == wire.SessionKind_SESSION_KIND_EDGE && !x.GetVanished() && x.GetEndedUnixMs() == 0 {
				s.Edges = append(s.Edges, clusterEdge{Name: x.GetName(), Session: x.GetId(), Address: x.GetAddress()})
			}
		}
		for _, l := range state.GetLocks() {
			if l.GetName() == wire.ScalerLock {
				s.Scaler.Leader = l.GetHolder()
			}
		}
	}
	WriteJSON(w, s)
}
