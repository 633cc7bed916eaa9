package transport

import (
	"time"

	"github.com/hashicorp/raft"
)

// RepeatInterval is how often an unchanged commit index is resent to a healthy follower.
const RepeatInterval = 10 * time.Second

// repeatFilter suppresses repeats in one pipeline, the leader's stream of AppendEntries requests to one
// follower. A repeat is a request that has no entries and is identical to the previous one.
//
// In addition to heartbeats, hashicorp/raft resends the commit index every 50 to 100 ms, which makes up half
// of an idle cluster's messages. Raising that interval (raft.Config.CommitTimeout) would also delay the first
// such request, which a follower needs before it can apply an entry. So the first request goes out on the
// library's schedule, and only repeats are dropped.
type repeatFilter struct {
	lastPosition   logPosition // of the last request sent
	sentAt         time.Time   // zero if nothing was sent, or if the last request had entries
	failuresAtSend uint64      // followerContact.failedRequests when the last request was sent
}

// logPosition is the entire content of a request without entries.
type logPosition struct{ term, prevIndex, prevTerm, commitIndex uint64 }

// followerContact describes the health of the leader's connection to a follower.
type followerContact struct {
	confirmedAt     time.Time     // send time of the last acknowledged request
	failedRequests  uint64        // failed heartbeats and other non-pipelined requests, to any follower
	electionTimeout time.Duration // heartbeats are at most a quarter of this apart
}

// trySkip reports whether req can be dropped. If not, it records req as sent.
//
// An acknowledged repeat renews the leader's lease just as a heartbeat does, so repeats are sent while
// heartbeats are late (nothing confirmed for a third of electionTimeout). A repeat is also sent after a
// failed heartbeat: the follower may have restarted, and only sending reveals a broken pipeline.
func (r *repeatFilter) trySkip(now time.Time, req *raft.AppendEntriesRequest, contact followerContact) bool {
	if len(req.Entries) > 0 {
		*r = repeatFilter{}
		return false
	}
	position := logPosition{req.Term, req.PrevLogEntry, req.PrevLogTerm, req.LeaderCommitIndex}
	healthy := contact.failedRequests == r.failuresAtSend && now.Sub(contact.confirmedAt) < contact.electionTimeout/3
	if healthy && position == r.lastPosition && now.Sub(r.sentAt) < RepeatInterval {
		return true
	}
	*r = repeatFilter{lastPosition: position, sentAt: now, failuresAtSend: contact.failedRequests}
	return false
}
