package transport

import "github.com/hashicorp/raft"

const (
	// MaxAppendEntries limits the entries that the library puts into one request. It is low because the
	// library has no limit in bytes: 16 entries of raftcmd.MaxEntry are 18 MiB. extendBatch adds more if
	// they are small.
	MaxAppendEntries = 16
	// maxExtendedBytes is the size up to which extendBatch adds entries to a request.
	maxExtendedBytes = 4 << 20
	// MaxMessageEntries is the maximum number of entries in one request, however small they are.
	MaxMessageEntries = 1024
)

// extendBatch adds further small entries to a request that has reached the library's limit on the entry
// count.
//
// The library sends one request of at most MaxAppendEntries after each write, and otherwise one every 50 to
// 100 ms. A leader whose batches are waiting for a lagging follower writes nothing, so sending 1,000 entries
// would take five seconds, during which no call is accepted. The library derives its progress from the
// request itself, so extending the request is enough.
func (g *Guarded) extendBatch(req *raft.AppendEntriesRequest) {
	r := g.raft()
	if r == nil || len(req.Entries) < MaxAppendEntries {
		return
	}
	bytes := 0
	for _, e := range req.Entries {
		bytes += len(e.Data)
	}
	entries, end := req.Entries, r.LastIndex()
	for index := entries[len(entries)-1].Index + 1; index <= end && len(entries) < MaxMessageEntries; index++ {
		next := new(raft.Log)
		if err := g.Log.GetLog(index, next); err != nil {
			break // the library handles the error when it reaches this entry
		}
		bytes += len(next.Data)
		if bytes > maxExtendedBytes {
			break
		}
		entries = append(entries, next)
	}
	// A leader's log only grows, but a deposed leader may have read entries that its successor wrote.
	if r.State() == raft.Leader && r.CurrentTerm() == req.Term {
		req.Entries = entries
	}
}
