// Package admission decides whether a node may accept Raft log entries, whether it may vote, and whether it
// must stop. It does no I/O and reads no clock.
//
// Raft relies on each voter to remember its votes and the entries that it has acknowledged. A voter whose data
// directory was lost or rolled back to an older copy does not, and its vote can undo committed entries. The Raft
// library has no such check, so this package decides from the directory's contents, the other members' reports, and the
// membership.
//
// An incarnation is one run of a node's process. To refill a node is to replace its lost directory with data
// from the leader.
//
// # States
//
// Nodes exchange their progress every second, and a node votes only after a majority confirms that it has lost nothing.
// The exchange is sent as a pre-vote for term 0, because a second protocol would need another port. The values of
// [State] say what a node may do. In addition:
//
//   - A node is AwaitingAdd if QUEUE_JOIN is set, until the leader has added it as a non-voter. As NewlyAdded, it may
//     vote at once, or a cluster of two could not elect a leader.
//   - A node is Refilling after `queue rejoin`. It votes after it has applied an entry of the leader's term. It also
//     waits at least 2 s after first contact, so that its old acknowledgements have arrived.
//   - An Unconfirmed node accepts new entries once the leader has confirmed that it has lost none, or if it cannot ask
//     the leader.
//
// # Histories
//
// Restores and volume snapshots make a node forget, and progress cannot tell two logs of the same length apart. Each
// status therefore carries a [History]: the index ranges of up to 32 terms, and the committed index. Two histories
// conflict if any of these holds:
//
//   - Their committed entries cannot be in one log, or a later leader's log contradicts the committed entries of the
//     other.
//   - One term has had two leaders, as the timestamp of its first entry shows.
//   - One has entries that the other's restore has discarded. A restore takes its term from the clock, so these have
//     far lower terms than any new entry.
//
// A node exchanges statuses with another before its first Raft message of a term, after a failed message, and before it
// sends a snapshot. A follower also checks each message against its committed entries.
//
// The history is saved in raft.db with the peer records, every 5 s and at a clean stop. After a crash, entries that are
// neither in that history nor in the state file count as uncommitted. A node that has received a snapshot copies the
// earlier ranges from the leader.
//
// # Price
//
// The first start needs all nodes, because a node that arrives late would look like one that lost its log. These cases
// are not covered:
//
//   - The only node loses its whole data directory.
//   - Two nodes lose their directories while the third lacks an entry. An operator must then decide.
//   - The identity file is lost during the first start.
//   - A stale address leads to another installation that has the same CA and node name. If it has a single node, that
//     node stops, as if it had lost its directory.
//   - A node starts from a copy that was made when it was the only member, and no other node contacts it.
package admission
