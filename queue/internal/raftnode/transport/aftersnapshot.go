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

// skipCompactedEntries lets Raft accept a repeated request that continues from an entry that this node has deleted.
//
// A node that is short of disk space keeps little of its log, so the leader may repeat such a request if a response was
// lost. The library would reject it, and finally get a snapshot that is older than its log (#697). Deleted entries were
// committed, so they match those of any leader, and only the others need to be compared.
func (g *GuardedTransport) skipCompactedEntries(req *raft.AppendEntriesRequest) {
	if isHeartbeat(req) || g.raft() == nil {
		return
	}
	first, err := g.LogStore.FirstIndex()
	if err != nil || first <= 1 || req.PrevLogEntry >= first {
		return
	}
	snapshots, err := g.Snapshots.List()
	if err != nil || len(snapshots) == 0 || req.PrevLogEntry >= snapshots[0].Index {
		return
	}
	compactedCount := min(first-1-req.PrevLogEntry, uint64(len(req.Entries)))
	// The library would otherwise commit its own later entries, which have not been compared.
	req.LeaderCommitIndex = min(req.LeaderCommitIndex, req.PrevLogEntry+uint64(len(req.Entries)))
	req.Entries = req.Entries[compactedCount:]
	req.PrevLogEntry = 0
}
