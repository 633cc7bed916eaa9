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
package transport
