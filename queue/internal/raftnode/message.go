package raftnode

import "github.com/hashicorp/raft"

const (
	// filledBytes is how large an append message may become if the library made it smaller.
	filledBytes = 4 << 20
	// maxMessageEntries is the most entries in one append message, however small they are.
	maxMessageEntries = 1024
)

// fill adds entries to a message that is full by the library's count, as long as they are small.
//
// The library sends one message of maxAppendEntries when something is written, and otherwise one every 50 to 100 ms. A
// leader whose batches wait for the one follower that is behind writes nothing. Sending 1,000 entries then took five
// seconds, and no call was accepted meanwhile (chaos Q4). The library reads from the message itself what it has sent,
// so a longer message is all that is needed.
func (g *filter) fill(q *raft.AppendEntriesRequest) {
	r := g.node.where.raft.Load()
	if r == nil || len(q.Entries) < maxAppendEntries {
		return
	}
	bytes := 0
	for _, e := range q.Entries {
		bytes += len(e.Data)
	}
	entries, end := q.Entries, r.LastIndex()
	for index := entries[len(entries)-1].Index + 1; index <= end && len(entries) < maxMessageEntries; index++ {
		next := new(raft.Log)
		if err := g.log.GetLog(index, next); err != nil {
			break // the library comes to this entry later, and knows what to do
		}
		bytes += len(next.Data)
		if bytes > filledBytes {
			break
		}
		entries = append(entries, next)
	}
	// The log of a leader only grows. A node that does not lead any more may have read what its successor wrote.
	if r.State() == raft.Leader && r.CurrentTerm() == q.Term {
		q.Entries = entries
	}
}
