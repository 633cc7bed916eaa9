package transport

import "github.com/hashicorp/raft"

const (
	// MaxAppendEntries limits the entries that the Raft library puts into one request. It is low because the
	// library has no limit in bytes: 16 entries of the maximum size (raftcmd.MaxEntryBytes) are 18 MiB.
	// extendBatch adds more if they are small.
	MaxAppendEntries = 16
	// maxExtendedBytes is the size up to which extendBatch adds entries to a request.
	maxExtendedBytes = 4 << 20
	// MaxExtendedEntries is the number of entries up to which extendBatch extends a request.
	MaxExtendedEntries = 1024
)

// extendBatch adds further small entries to a request that has reached the library's limit on the entry
// count.
//
// The library sends a follower one request of at most MaxAppendEntries after each write, and otherwise one
// every 50 to 100 ms. If the leader needs a lagging follower for its majority, the leader's pending entries
// cannot commit, so it writes no new ones and only the timer triggers requests. A follower that is 1,000
// entries behind would then need five seconds to catch up, during which the queue accepts no calls.
//
// After a successful request, the library advances the follower to the request's last entry, so it does not
// send the added entries again.
func (g *GuardedTransport) extendBatch(req *raft.AppendEntriesRequest) {
	// r is nil until Raft has started.
	r := g.raft()
	if r == nil || len(req.Entries) < MaxAppendEntries {
		return
	}
	totalBytes := 0
	for _, e := range req.Entries {
		totalBytes += len(e.Data)
	}
	entries, lastIndex := req.Entries, r.LastIndex()
	for index := entries[len(entries)-1].Index + 1; index <= lastIndex && len(entries) < MaxExtendedEntries; index++ {
		next := new(raft.Log)
		if err := g.LogStore.GetLog(index, next); err != nil {
			break // the library handles the error when it reaches this entry
		}
		totalBytes += len(next.Data)
		if totalBytes > maxExtendedBytes {
			break
		}
		entries = append(entries, next)
	}
	// A leader's log only grows, but a deposed leader may have read entries that its successor wrote.
	if r.State() == raft.Leader && r.CurrentTerm() == req.Term {
		req.Entries = entries
	}
}
