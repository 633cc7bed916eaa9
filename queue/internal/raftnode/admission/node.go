package admission

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"
)

// minRefillDuration is the minimum time between a refilling node's first contact with the leader and its
// first vote. (A node is refilling while the leader replaces its lost data directory.) Acknowledgements that
// the node sent before the loss may still be in transit, and may let the leader commit more entries. The wait
// lets them arrive, so that the node receives those entries before it votes.
const minRefillDuration = 2 * time.Second

// Node holds all inputs to one node's admission decisions: whether it may accept log entries, may vote, or
// must stop. It reads no clock and does no I/O. It is not safe for concurrent use.
//
// A node that starts with a log is Unconfirmed until a majority of voters has confirmed that the log was not
// rolled back, and is then Admitted. A node without data starts as Empty (to form a new cluster), as
// AwaitingAdd and then NewlyAdded (to join one), or as Refilling (to replace its lost data).
type Node struct {
	Name  string
	Dir   string // data directory, used in error messages
	State State
	// ProgressAtStart is the node's term and, in CommitIndex, the index of its last log entry, committed or
	// not, at the time it started. If a peer saw this node at a higher term or index before that, the
	// directory was rolled back to an older copy. SetState may replace the value to disable that check.
	ProgressAtStart Progress
	// Members is the latest membership in the log, including this node. SetMembers updates it together with
	// Peers; assigning it directly leaves Peers unchanged.
	Members []Server
	// Peers are the other members, by name.
	Peers map[string]*Peer
	// FormerPeers holds the peer records (what this node remembers of each other node's progress) that were
	// saved before the last restart, for nodes that are not members now. They are kept because log entries
	// that this node has yet to read may make those nodes members again.
	FormerPeers map[string]PeerRecord
	// HasUnsavedRecords is set when the peer records have changed since they were last saved.
	HasUnsavedRecords bool

	// verifiedLeaders are leaders that are not known members but have reported this node's cluster ID.
	verifiedLeaders map[string]bool
}

// Server is one entry in the cluster membership.
type Server struct {
	Name  string
	Voter bool
}

// SetMembers updates the membership. It drops the records of removed nodes, so that they no longer affect
// decisions.
func (n *Node) SetMembers(members []Server) {
	n.Members = members
	for name := range n.Peers {
		if !slices.ContainsFunc(members, func(s Server) bool { return s.Name == name }) {
			delete(n.Peers, name)
			n.HasUnsavedRecords = true
		}
	}
	for _, s := range members {
		if s.Name != n.Name && n.Peers[s.Name] == nil {
			if n.Peers == nil {
				n.Peers = map[string]*Peer{}
			}
			n.Peers[s.Name] = &Peer{PeerRecord: n.FormerPeers[s.Name]}
			delete(n.FormerPeers, s.Name)
		}
	}
}

// PeerRecords returns the records of all other nodes, for saving to disk.
func (n *Node) PeerRecords() map[string]PeerRecord {
	records := maps.Clone(n.FormerPeers)
	if records == nil {
		records = map[string]PeerRecord{}
	}
	for name, peer := range n.Peers {
		records[name] = peer.PeerRecord
	}
	return records
}

// QuorumSize returns the number of voters that form a quorum.
func (n *Node) QuorumSize() int {
	voters := 0
	for _, s := range n.Members {
		if s.Voter {
			voters++
		}
	}
	return voters/2 + 1
}

// OtherVoters returns the names of all voters except this node.
func (n *Node) OtherVoters() (others []string) {
	for _, s := range n.Members {
		if s.Voter && s.Name != n.Name {
			others = append(others, s.Name)
		}
	}
	return others
}

// CountOtherVoters returns the number of other members that are voters in the Raft configuration and for
// which match returns true. Their admission state may not let them vote yet.
func (n *Node) CountOtherVoters(match func(*Peer) bool) (count int) {
	for _, name := range n.OtherVoters() {
		if peer := n.Peers[name]; peer != nil && match(peer) {
			count++
		}
	}
	return count
}

// IsCutOff reports whether the latest status requests to so many voters have failed that the rest is no majority.
func (n *Node) IsCutOff() bool {
	unreachable := n.CountOtherVoters(func(peer *Peer) bool { return peer.isUnreachable })
	return len(n.OtherVoters())+1-unreachable < n.QuorumSize()
}

// IsOnlyMember reports whether this node is the only member, so that no other node can be its leader. It is
// false unless the node is Unconfirmed or Admitted: a node that is still receiving the log may be replaying
// an old entry from when the cluster had one member.
func (n *Node) IsOnlyMember() bool {
	return (n.State == Unconfirmed || n.State == Admitted) && len(n.Members) == 1 && n.Members[0].Name == n.Name
}

// SetState changes the node's state. In the states in which the leader fills the directory, it sets
// ProgressAtStart to the maximum. This disables the check for a rolled-back directory, because the progress
// that peers remember belongs to the lost directory.
func (n *Node) SetState(s State) {
	if s == Refilling || s == NewlyAdded {
		n.ProgressAtStart = Progress{Term: math.MaxUint64, CommitIndex: math.MaxUint64}
	}
	n.State = s
}

// recordStatus updates a peer's record from the status that the peer reported.
func (n *Node) recordStatus(peer *Peer, peerStatus Status) {
	// ReportedEmptyDir stays set once the peer has reported being empty or only just bootstrapped.
	peer.ReportedEmptyDir = peer.ReportedEmptyDir || peerStatus.hasNeverCommitted()
	// These are the newest command versions that the peer can read, overall and for each kind.
	if peerStatus.EncodingVersion != peer.EncodingVersion || !maps.Equal(peerStatus.KindVersions, peer.KindVersions) {
		peer.EncodingVersion = peerStatus.EncodingVersion
		peer.KindVersions = peerStatus.KindVersions
		n.HasUnsavedRecords = true
	}
	if peerStatus.State != Admitted.String() {
		return // only a fully admitted peer's progress is worth remembering
	}
	if peerStatus.Incarnation != peer.Incarnation {
		peer.setIncarnation(peerStatus.Incarnation)
		n.HasUnsavedRecords = true
	}
	if highest := peer.CurrentProgress.max(peerStatus.Progress); highest != peer.CurrentProgress {
		peer.CurrentProgress = highest
		n.HasUnsavedRecords = true
	}
}

// HandleStatusRequest records the status that a peer sent in a request. It returns the progress that this
// node remembers from the peer's earlier incarnations, for use in the response.
func (n *Node) HandleStatusRequest(name string, ownStatus, peerStatus Status) (rememberedProgress Progress) {
	peer := n.Peers[name]
	if peer == nil || peerStatus.IsOtherCluster(ownStatus) {
		return Progress{}
	}
	rememberedProgress = peer.expectedProgress(peerStatus.Incarnation)
	if !peer.HasOtherHistory {
		n.recordStatus(peer, peerStatus)
	}
	return rememberedProgress
}

// HandleStatusFailure records that a status request to a member got no response.
func (n *Node) HandleStatusFailure(name string) {
	if peer := n.Peers[name]; peer != nil {
		peer.isUnreachable = true
	}
}

// HandleStatusResponse records peerStatus, a member's response to a request that carried ownStatus. An error
// means that this node must stop. isNewlyForeign is true the first time the member reports a different
// cluster ID; from then on, no Raft messages are exchanged with it.
func (n *Node) HandleStatusResponse(name string, ownStatus, peerStatus Status) (isNewlyForeign bool, err error) {
	peer := n.Peers[name]
	if peer != nil {
		peer.isUnreachable = false
	}
	if peerStatus.IsOtherCluster(ownStatus) {
		if peer != nil {
			isNewlyForeign = !peer.InOtherCluster
			peer.InOtherCluster = true
			peer.ConfirmedOurLog = false
		}
		// If most other voters belong to another cluster, this node has the wrong directory.
		if 2*n.CountOtherVoters(func(peer *Peer) bool { return peer.InOtherCluster }) > len(n.OtherVoters()) {
			return isNewlyForeign, fmt.Errorf("%s belongs to cluster %s, but %s reports cluster %s: %w",
				n.Dir, ownStatus.ClusterID, name, peerStatus.ClusterID, ErrForeignDir)
		}
		return isNewlyForeign, nil
	}
	// RequesterProgress is what the peer remembers of this node's earlier incarnations. The check is skipped
	// if this node sent the request in state Empty or AwaitingAdd (wasSentWhileEmpty), because the response
	// then proves nothing about the data that it has now.
	if (n.State == Unconfirmed || n.State == Admitted) && !ownStatus.wasSentWhileEmpty() &&
		n.hasLostProgress(ownStatus, peerStatus.RequesterProgress) {
		return false,
			NeedsRejoin(peerStatus.ClusterID, fmt.Errorf(
				"%s ends at entry %d of term %d, but %s recorded that %q had reached entry %d and term %d: %w",
				n.Dir, n.ProgressAtStart.CommitIndex, n.ProgressAtStart.Term, name, n.Name,
				peerStatus.RequesterProgress.CommitIndex, peerStatus.RequesterProgress.Term, ErrRolledBackDir))
	}
	if peer == nil {
		return false, nil // it was removed meanwhile
	}
	n.recordStatus(peer, peerStatus)
	peer.LastStatus = peerStatus
	peer.HasResponded = true
	peer.InOtherCluster = false
	// A peer confirms this node's log by responding without failing CompareHistories or the check above.
	peer.ConfirmedOurLog = peer.ConfirmedOurLog || !ownStatus.wasSentWhileEmpty()
	return false, nil
}

// MustQueryLeader reports whether this node, having rejected a message from leader, must request that
// leader's status. The response tells it the leader's cluster ID, and whether this node is a voter, a
// non-voter or no member in that cluster (RequesterSuffrage).
func (n *Node) MustQueryLeader(leader string) bool {
	return n.State == AwaitingAdd || (n.State == Refilling && n.isClusterIDUnknownFor(leader)) || n.IsOnlyMember()
}

// HandleLeaderStatus processes the leader's response to the query that MustQueryLeader demands, and returns
// the node's next state. An error means that this node must stop.
func (n *Node) HandleLeaderStatus(leader string, ownStatus, peerStatus Status) (next State, err error) {
	isOtherCluster := peerStatus.IsOtherCluster(ownStatus)
	switch {
	case n.State == AwaitingAdd && peerStatus.RequesterSuffrage == NonVoter:
		return NewlyAdded, nil
	case n.State == AwaitingAdd && peerStatus.RequesterSuffrage == Voter:
		return n.State, n.lostVoterError(peerStatus.ClusterID)
	case n.State == Refilling && isOtherCluster:
		return n.State, NeedsRejoin(peerStatus.ClusterID, fmt.Errorf(
			"%s was reset to rejoin cluster %s, but the leader %s reports cluster %s: %w",
			n.Dir, ownStatus.ClusterID, leader, peerStatus.ClusterID, ErrForeignDir))
	case n.State == Refilling && peerStatus.ClusterID != "": // an empty ID means that the leader does not know it yet
		if n.verifiedLeaders == nil {
			n.verifiedLeaders = map[string]bool{}
		}
		n.verifiedLeaders[leader] = true
	case n.IsOnlyMember() && isOtherCluster && peerStatus.RequesterSuffrage != NotMember:
		// This node lost its directory and bootstrapped a new cluster on the empty one.
		return n.State, NeedsRejoin(peerStatus.ClusterID, fmt.Errorf(
			"%s belongs to the single-node cluster %s, but %s reports that %q is a member of cluster %s: %w",
			n.Dir, ownStatus.ClusterID, leader, n.Name, peerStatus.ClusterID, ErrForeignDir))
	}
	return n.State, nil
}

// isClusterIDUnknownFor reports whether the named node has yet to report its cluster ID, which a node that
// has just started may not know. A refilling node accepts nothing from such a node.
func (n *Node) isClusterIDUnknownFor(name string) bool {
	if peer := n.Peers[name]; peer != nil && peer.LastStatus.ClusterID != "" {
		return false
	}
	return !n.verifiedLeaders[name]
}

// RefillProgress describes how much of the leader's committed log a node has.
type RefillProgress struct {
	Elapsed            time.Duration // since the leader first sent its commit index; 0 if it has not
	LeaderProgress     Progress      // the leader's latest term and commit index
	AppliedIndex       uint64        // index of the last entry that the node has applied
	TermAtLeaderCommit uint64        // term of the node's own entry at LeaderProgress.CommitIndex; 0 if it has none
}

// isComplete reports whether the node has everything that the leader had committed, including an entry from
// the leader's own term. That entry is required because a new leader does not know the true commit index
// until it has committed one.
func (p RefillProgress) isComplete() bool {
	return p.Elapsed >= minRefillDuration && p.LeaderProgress.CommitIndex != 0 &&
		p.AppliedIndex >= p.LeaderProgress.CommitIndex &&
		p.TermAtLeaderCommit == p.LeaderProgress.Term
}

// NextState returns the state that the node should move to, or its current state. An error means that it must
// stop.
func (n *Node) NextState(refill RefillProgress) (State, error) {
	switch n.State {
	case Empty:
		return n.nextStateFromEmpty()
	case AwaitingAdd:
		for _, peer := range n.Peers {
			if peer.LastStatus.RequesterSuffrage == Voter {
				return n.State, n.lostVoterError(peer.LastStatus.ClusterID)
			}
		}
	case Refilling, NewlyAdded:
		if refill.isComplete() {
			return Admitted, nil
		}
	case Unconfirmed:
		confirmations := n.CountOtherVoters(func(peer *Peer) bool { return peer.ConfirmedOurLog })
		if slices.Contains(n.Members, Server{Name: n.Name, Voter: true}) {
			confirmations++ // a voter confirms itself
		}
		if confirmations >= n.QuorumSize() {
			return Admitted, nil
		}
	case Admitted:
	}
	return n.State, nil
}

// nextStateFromEmpty returns Unconfirmed, which lets the node bootstrap the cluster, once all other voters
// have reported empty directories. That proves that no cluster exists. A large majority (four of five) would
// prove it too, but a node starting a moment later would then find a running cluster and conclude that it had
// lost its data. It returns an error if the other nodes already form a cluster.
func (n *Node) nextStateFromEmpty() (State, error) {
	otherVoterCount := len(n.OtherVoters())
	if n.CountOtherVoters(func(peer *Peer) bool { return peer.ReportedEmptyDir }) >= otherVoterCount {
		return Unconfirmed, nil
	}
	if n.CountOtherVoters(func(peer *Peer) bool {
		return peer.ReportedEmptyDir || !peer.HasResponded || peer.LastStatus.State == AwaitingAdd.String()
	}) >= otherVoterCount {
		return Empty, nil
	}
	cluster, isKnownMember := "", false
	for _, peer := range n.Peers {
		if peer.LastStatus.ClusterID != "" {
			cluster = peer.LastStatus.ClusterID
		}
		isKnownMember = isKnownMember || peer.LastStatus.RequesterSuffrage != NotMember
	}
	err := fmt.Errorf("%s is empty, but the other nodes already form a cluster: %w", n.Dir, ErrLostLog)
	if !isKnownMember {
		return Empty, fmt.Errorf("%w. %s", err, joinAdvice(n.Name))
	}
	return Empty, NeedsRejoin(cluster, err)
}

// lostVoterError returns the error for a node that waits to be added although a node of its name is already a
// voter. Its empty directory replaces a lost one. If it joined as a new node, it would not know the earlier
// voter's votes and acknowledgements, and could contradict them.
func (n *Node) lostVoterError(cluster string) error {
	return NeedsRejoin(cluster, fmt.Errorf("%s is empty, but %q is a voter in the cluster, so it has lost its data: %w",
		n.Dir, n.Name, ErrLostLog))
}

// RejoinError marks an error about a rejected data directory. Its message has no advice, because only a node that has
// peers may be told to rejoin.
type RejoinError struct {
	error
	ClusterID string // the cluster to rejoin; empty if it is not known
}

// Unwrap returns the cause.
func (e RejoinError) Unwrap() error { return e.error }

// NeedsRejoin wraps err in a RejoinError.
func NeedsRejoin(cluster string, err error) error { return RejoinError{err, cluster} }

// RejoinAdvice returns the instructions for a RejoinError. cluster is the cluster ID, which operators know as the
// installation ID, or empty if it is not known.
func RejoinAdvice(cluster string) string {
	if cluster == "" {
		cluster = "<installation ID from GET /cluster>"
	}
	return "To move the directory's contents aside and copy the data from the other nodes, run `queue rejoin " +
		cluster + "` on this node, or start it with a new, empty data directory and QUEUE_REJOIN set to that ID. " +
		"That needs a leader: if most nodes have lost their data, restore a backup or a survivor instead " +
		"(docs/operations/queue-recovery.md)"
}

// joinAdvice returns the instructions for a node that the cluster does not know.
func joinAdvice(name string) string {
	return "The cluster has no member " + name + ": to add this node under a new name, start it with QUEUE_JOIN=true " +
		"and an empty data directory, and run `queue add` on a member (docs/operations/queue.md)"
}

// Reasons for rejecting a Raft message.
var (
	// ErrNoVote means that the node's admission state does not let it vote.
	ErrNoVote               = errors.New("this node has no vote yet")
	ErrNotAcceptingEntries  = errors.New("this node's directory is empty and it does not accept entries yet")
	ErrWriteStalled         = errors.New("this node is not responding because a disk write is stalled")
	ErrDiskFull             = errors.New("this node's disk is full")
	ErrSingleNodeCluster    = errors.New("this node is a separate single-node cluster")
	ErrOtherCluster         = errors.New("the other node belongs to another cluster")
	ErrTooOld               = errors.New("the other node runs a release that is too old")
	ErrHistoriesDiffer      = errors.New("the two nodes have different histories")
	ErrLeaderClusterUnknown = errors.New("the other node has not reported its cluster ID yet")
	ErrLogUnconfirmed       = errors.New("this node has just started and is still checking its log")
)

// MessageType is the type of an incoming Raft message.
type MessageType uint8

// Values of MessageType.
const (
	VoteRequest MessageType = iota // a vote or pre-vote request
	TimeoutNow                     // an order to start an election immediately
	Heartbeat                      // any AppendEntries request without entries
	Entries                        // an AppendEntries request with entries
	Snapshot                       // an InstallSnapshot request
)

// DiskHealth describes local disk problems that make a node reject messages it would otherwise accept.
type DiskHealth struct {
	WriteStalled bool // a write is stalled, so the node behaves as if it were partitioned
	DiskFull     bool // the disk is full, and the other voters can commit without this node
}

// CheckIncoming returns an error if the message must not reach Raft.
func (n *Node) CheckIncoming(messageType MessageType, from string, health DiskHealth) error {
	if err := n.CheckOutgoing(from, health); err != nil {
		return err
	}
	switch messageType {
	case VoteRequest, TimeoutNow:
		if !n.State.MayVote() {
			return ErrNoVote
		}
		return nil
	case Heartbeat, Entries, Snapshot:
	}
	switch {
	case n.State.rejectsEntries():
		return ErrNotAcceptingEntries
	case n.IsOnlyMember():
		return ErrSingleNodeCluster
	case n.State == Refilling && n.isClusterIDUnknownFor(from):
		return ErrLeaderClusterUnknown
	case n.awaitsConfirmationFrom(from):
		return ErrLogUnconfirmed
	case messageType != Heartbeat && health.DiskFull:
		return ErrDiskFull
	}
	return nil
}

// awaitsConfirmationFrom reports whether the leader's messages must wait until it has confirmed this node's log.
// They would advance a rolled-back directory, which could then pass the check at its next start. A leader that this
// node does not know or cannot reach is exempt, because only its entries can bring the membership up to date.
func (n *Node) awaitsConfirmationFrom(leader string) bool {
	if n.State != Unconfirmed || !slices.ContainsFunc(n.Members, func(s Server) bool { return s.Name == leader }) {
		return false
	}
	peer := n.Peers[leader]
	return peer == nil || (!peer.ConfirmedOurLog && !peer.isUnreachable)
}

// CheckOutgoing returns an error if this node must not send Raft messages to the named node.
func (n *Node) CheckOutgoing(to string, health DiskHealth) error {
	peer := n.Peers[to]
	switch {
	case health.WriteStalled:
		return ErrWriteStalled
	case peer != nil && peer.InOtherCluster:
		return ErrOtherCluster
	case peer != nil && peer.IsTooOld:
		return ErrTooOld
	case peer != nil && peer.HasOtherHistory:
		return ErrHistoriesDiffer
	}
	return nil
}
