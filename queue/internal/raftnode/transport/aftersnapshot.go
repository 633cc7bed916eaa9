package transport

import "github.com/hashicorp/raft"

// matchAgainstSnapshot lets Raft accept a repeated request that continues from this node's snapshot.
//
// Once a follower has entries after its snapshot, the library looks for a request's previous entry only in the log,
// where the snapshot's last entry is missing (hashicorp/raft #86). If the response to those first entries is lost, the
// follower therefore rejects their repetition, gets the same snapshot again, and so on without end (#697). So the
// previous entry is compared here, and then cleared, which makes the library skip its own comparison.
func (g *GuardedTransport) matchAgainstSnapshot(req *raft.AppendEntriesRequest) {
	r := g.raft()
	if r == nil || req.PrevLogEntry >= r.LastIndex() || req.PrevLogEntry > r.AppliedIndex() {
		return
	}
	snapshots, err := g.Snapshots.List()
	if err != nil || len(snapshots) == 0 {
		return
	}
	if latest := snapshots[0]; latest.Index == req.PrevLogEntry && latest.Term == req.PrevLogTerm {
		req.PrevLogEntry = 0
	}
}
