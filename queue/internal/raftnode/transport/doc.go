// Package transport carries Raft messages between queue nodes. StreamLayer provides the TCP and TLS
// connections, and Network and GuardedTransport wrap the library's NetworkTransport.
//
// The package works around the following behaviour of hashicorp/raft. Review each item when upgrading
// the library:
//
//   - A response counts for the member whose address was dialed, whichever node has sent it. See Network and NewConn.
//   - Any node may vote, and a leader keeps sending heartbeats while its disk is stalled. See Gate.
//   - Heartbeats are handled concurrently with the main loop, even if they depose a leader. See SetHeartbeatHandler.
//   - Replication to an unreachable follower backs off for up to 10 s. See GuardedTransport.AppendEntries.
//   - A pipeline blocks forever after a rejected request. See guardedPipeline.
//   - A follower rejects a repetition of the first entries after its snapshot. See matchAgainstSnapshot.
//   - A leader takes a follower's failed write for a mismatch of their logs. See checkStorageFailure.
//   - Requests are limited by entry count, not by size. See GuardedTransport.extendBatch.
//   - VerifyLeader accepts responses to requests that were sent before it was called. See Confirmations.
//   - An idle leader resends its commit index every 50 to 100 ms. See repeatFilter.
//   - An idle leader wakes up separately for each follower's timers. See Pacer.
//
// Package raftnode has two more workarounds: sharedLeaderChecks for the bounded queue of VerifyLeader calls, and
// handOver for a leadership transfer that never ends.
//
// # Identity
//
// An address does not identify a node, and neither does a certificate that all nodes share. So each outgoing Raft
// connection begins with an empty status request, and the response must have the intended name and no other cluster ID.
// Otherwise the dial fails, and is retried as for a member that is down. Connections are pooled by name and address.
// Naming the member in the TLS handshake would save a round trip, but would not check links without TLS.
//
// A node that has the right name and advertises the dialed address, but reports another cluster ID, counts as that
// member with the wrong directory. It gets no Raft messages either.
//
// # Confirmed reads
//
// With VerifyLeader alone, a leader that was paused and replaced can serve stale reads. A read therefore records the
// time and the commit index, calls VerifyLeader, and waits until a majority has responded to messages that were sent
// later. That majority cannot have voted in a later term before the read began. TestPausedLeaderServesNoStaleReads
// checks this. The additional wait is too short to measure.
//
// raft.Barrier would cost an fsync on three disks, and leases depend on clocks. Verifying twice fails when several old
// responses are waiting.
//
// # Heartbeats
//
// A leader that is deposed outside the library's main loop can still write an entry with its successor's term. A
// heartbeat therefore bypasses that loop only if it has a lower term, or if it goes to a follower in the same term.
// Without any bypass, a follower's slow disk would cost the leader its leadership. The price is that a follower can
// still become a candidate between our check and the library's.
//
// A replication pipeline is closed at the first rejection, because the library's would wait forever (hashicorp/raft
// #612).
//
// # An idle leader
//
// The leader sends a new commit index within 100 ms, but repeats an unchanged one only every 10 s. While heartbeats to
// a follower are late or fail, it repeats the index every 50 to 100 ms.
//
// An idle leader sends its heartbeats and repeated indexes on shared ticks, four per election timeout. A read or a new
// entry does not wait for the tick. Sharing saves 0.85 % of a core (TestTimingIdleStack, median of three one-minute
// runs, side by side). With fewer ticks, a shorter stall on a busy machine would cause an election.
package transport
