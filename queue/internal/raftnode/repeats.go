package raftnode

import (
	"time"

	"github.com/hashicorp/raft"
)

// repeatEvery is how often a follower hears the same commit index again while all is well.
const repeatEvery = 10 * time.Second

// repeats finds the messages of one pipeline that would tell the follower nothing.
//
// Beside its heartbeats, the library repeats how far the log is committed, every 50 to 100 ms. These repeats are half
// of the messages of an idle cluster. A longer CommitTimeout would also delay the first message, for which a follower
// waits before it applies an entry. So the first message goes out as the library wants, and only repeats are left out.
type repeats struct {
	last     position  // of the last message that was sent
	sent     time.Time // zero: there was no message, or the last one had entries
	failures uint64    // of contact, at that time
}

// position is all that a message without entries says.
type position struct{ term, entry, entryTerm, commit uint64 }

// contact is what a leader knows of its way to a follower.
type contact struct {
	confirmed time.Time     // when the newest message was sent that the follower has answered
	failures  uint64        // grows with each heartbeat that fails
	timeout   time.Duration // of elections; heartbeats follow each other after at most a quarter of that time
}

// needless says whether the message can be left out. Otherwise the message counts as sent.
//
// Repeats go on while heartbeats are late, because a repeat keeps the leader in office as a heartbeat does. A repeat
// also follows a failed heartbeat: the follower may have started again, and only a message finds the pipeline broken.
func (r *repeats) needless(now time.Time, q *raft.AppendEntriesRequest, c contact) bool {
	if len(q.Entries) > 0 {
		*r = repeats{}
		return false
	}
	at := position{q.Term, q.PrevLogEntry, q.PrevLogTerm, q.LeaderCommitIndex}
	well := c.failures == r.failures && now.Sub(c.confirmed) < c.timeout/3
	if well && at == r.last && now.Sub(r.sent) < repeatEvery {
		return true
	}
	*r = repeats{last: at, sent: now, failures: c.failures}
	return false
}
