// Package raftnode runs a queue node's state machine on hashicorp/raft. It provides snapshots, leadership,
// membership changes, batching of proposals, and linearizable reads, and it inspects, recovers and restores
// the data directories of stopped nodes. Only this package and its subpackages import the Raft library.
//
// Open starts a Node. Propose writes commands, ReadBarrier followed by View reads the state, and OnLeading
// registers a duty: a function that runs while the node is the leader.
//
// The subpackage logstore stores the log, transport wraps the library's network transport, and admission
// decides whether a node whose directory may have been lost or rolled back can vote.
//
// A log entry holds up to 512 KiB or 1,024 commands, and a larger command gets an entry of its own. Two entries are in
// flight at a time, and up to 65,536 proposals or 64 MiB wait. Propose returns after the listeners have seen the entry.
//
// # Membership
//
// Nodes must be added and replaced while the queue runs, but a setting cannot change at run time. QUEUE_MEMBERS
// therefore only bootstraps the cluster, and after that the Raft log defines the members. A member's address has the
// form raft,api,routes. A new node becomes a voter when it has caught up.
//
// Each change names the membership that it expects, so commands can safely be repeated. A node name is never reused.
// Votes and checks use the newest membership in the log, whether or not it is committed.
//
// The library changes one voter at a time, so growing from one node to three briefly passes through two voters. An even
// number of voters requires --allow-even. These alternatives were rejected:
//
//   - Storing the members in the state machine would create two sources of truth.
//   - Automatic discovery would bootstrap two clusters during a partition.
//   - The library's peers.json validates nothing.
//   - Restoring a backup into a running cluster would leave edges holding calls that the state does not know.
//
// # Transferring leadership
//
// A leader transfers leadership itself, because the library's transfer can block all later terms. While it still
// serves, it checks that the successor responds, may vote, reaches a majority, has disk space and stores the latest
// entries. Only then does it reject proposals, for at most two election timeouts, and tell the successor to campaign.
//
// # Guards
//
// The Raft library trusts a log that is hanging, emptied or damaged, and this can lose accepted calls. The guards sit
// between Raft and the files (logstore.ChecksummedLog), and between Raft and the other nodes
// (transport.GuardedTransport).
//
//   - If a write hangs for 3 s, /health fails and a leader stops sending messages. A process that is stuck in a write
//     cannot exit.
//   - A node refuses to start if the identity file and its copy in the log disagree on the name, directory, cluster or
//     epoch.
//   - A node stops if most other voters belong to another cluster, or if another cluster's leader lists a single node
//     as its member.
//   - Two nodes with different histories exchange no Raft messages, and the one whose history does not take precedence
//     stops. State hashes only inform `slimfaas doctor`, because a harmless difference in encoding must not stop a
//     node.
//
// # Damage
//
// A node repairs a damaged payload or has it marked as lost, and stops for any other damage. The identity file, the
// peer records and the snapshot's record each have a checksum. Damaged peer records are rebuilt from the peers'
// reports.
//
// A node asks all members for a damaged payload at once, over the Raft port, and waits up to 2 s. A member that may
// have the payload in an unapplied entry counts as not having responded. If all respond without a copy, the leader
// proposes MarkLost, which needs version 8 of the log. Each node then gives the damaged bytes a different kind of
// checksum, and leaves an intact copy alone. The state file's version does not change. Compaction does not depend on a
// repair: it copies a damaged payload into the state as it is.
//
// # A full disk
//
// A full disk refuses new work, but does not stop the log. That would also stop the sessions that a restart needs, and
// the results and deletions that free space.
//
//   - Level 1 also applies if most other nodes have reached it. A node whose files have shrunk leaves it without the
//     usual hysteresis of two percentage points.
//   - At level 2, the node refuses the parts of large bodies, and keeps half of its ballast for votes.
//   - At level 3, a follower neither stores entries nor campaigns while the others can commit without it. The state
//     file gets none of the ballast, and catches up from the log later.
//
// Before the leader sends a snapshot, it offers the size without the holes in a status request, so that a follower
// without room costs it nothing. The follower writes blocks of zeros as holes.
//
// # Reclaiming space
//
// While a node's files exceed a sixteenth of the room below level 1, it reclaims space every 3 s. Each round takes a
// snapshot, and deletes the whole segments that are older than every member's commit index. A member that is down or
// full stops counting once it is further behind than 64 MiB and than the room below level 1. A follower accepts a
// repeated request for entries that it has already deleted, because they were committed.
//
// The log stays for its payloads while they make up half of it. Otherwise they move into the state file, one segment at
// a time, and each segment is deleted before the next is copied. A backup or a snapshot for a follower moves all
// payloads in this way if a second copy would raise the level.
//
// The round then punches holes over the free pages of the state file. From level 1, flushes wait for that. Below it,
// the round ends at the first flush.
//
// # Clocks
//
// A node whose clock is a month ahead needs to lead for only seconds to expire data and erase the statistics. Nodes
// therefore compare their wall clocks in their status exchange. Any node may win an election, because the skewed node
// may be the only one with the complete log. The winner serves nothing until a majority agrees with its clock to within
// 5 s, and otherwise transfers leadership. If there is no such majority, all nodes apply the same tie-break (see
// findSkewedClocks).
//
// A leader then works under a clockLease. Every entry and every read barrier compares the wall clock with the monotonic
// clock, so a clock jump ends the lease before anything gets a wrong timestamp. The leader compares the clocks again,
// and either resumes or transfers leadership.
//
// A leader whose clock is behind the state's time proposes RewindClock, which resets the highest times seen. It never
// moves a deadline, because a node cannot tell a corrected clock from one that has just gone wrong. Instead, the
// dispatcher restarts the wait of any call whose timestamp is in the future.
//
// The price is that TTLs which were set while the clock was ahead last longer, and that a majority with the same wrong
// time is trusted. Shifting stored deadlines would run calls early after a machine boots with its clock behind.
// Refusing to stand for election could leave two nodes without a leader.
//
// # The size of the state file
//
// A starting node rewrites a state file of which three quarters are unused, which gives space back on a file system
// without holes. Under `ulimit -v`, the file's memory map is an eighth of the limit, and cannot grow during a backup or
// a snapshot.
//
// # New members and new features
//
// A leader does not hold back new features for a member that it has never heard from. A node that is added or rejoins
// during an upgrade may therefore get entries that it cannot read.
package raftnode
