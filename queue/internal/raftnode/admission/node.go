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
// first vote. By then, acknowledgements that it sent before losing its directory have reached the leader.
const minRefillDuration = 2 * time.Second

// Node holds all inputs to the admission decisions for one node. It reads no clock and does no I/O. It is not
// safe for concurrent use.
type Node struct {
	Name  string
	Dir   string // data directory, used in error messages
	State State
	// StartProgress is the end of the log at the time the node started.
	StartProgress Progress
	// Members is the latest membership in the log, including this node. The caller keeps it up to date.
	Members []Server
	// Peers are the other members, by name.
	Peers map[string]*Peer
	// FormerPeers holds records saved before the last restart for nodes that are not members now. Entries
	// that have yet to be read may make them members.
	FormerPeers map[string]PeerRecord
	// Dirty is set when the peer records have changed since they were last saved.
	Dirty bool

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
			n.Dirty = true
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
	all := maps.Clone(n.FormerPeers)
	if all == nil {
		all = map[string]PeerRecord{}
	}
	for name, other := range n.Peers {
		all[name] = other.PeerRecord
	}
	return all
}

// Majority returns the number of voters that form a quorum.
func (n *Node) Majority() int {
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

// CountVoters returns the number of other voters for which match returns true.
func (n *Node) CountVoters(match func(*Peer) bool) (count int) {
	for _, name := range n.OtherVoters() {
		if other := n.Peers[name]; other != nil && match(other) {
			count++
		}
	}
	return count
}

// IsAlone reports whether this node is the only member, so that no other node can be its leader. It is false
// during a refill, when the node may be replaying a single-node membership from the cluster's past.
func (n *Node) IsAlone() bool {
	return (n.State == Unconfirmed || n.State == Member) && len(n.Members) == 1 && n.Members[0].Name == n.Name
}

// SetState changes the node's state. A directory that the leader fills is exempt from the rollback check,
// because what peers remember refers to the lost directory.
func (n *Node) SetState(s State) {
	if s == Refilling || s == New {
		n.StartProgress = Progress{Term: math.MaxUint64, Commit: math.MaxUint64}
	}
	n.State = s
}

// recordStatus updates a peer's record from the status that the peer reported.
func (n *Node) recordStatus(other *Peer, remote Status) {
	other.WasEmpty = other.WasEmpty || remote.hasNeverCommitted()
	if remote.Encoding != other.Encoding || !maps.Equal(remote.Kinds, other.Kinds) {
		other.Encoding, other.Kinds, n.Dirty = remote.Encoding, remote.Kinds, true
	}
	if remote.State != Member.String() {
		return // the peer's progress has not been confirmed yet
	}
	if remote.Incarnation != other.Incarnation {
		other.Earlier, other.Incarnation, other.Current, n.Dirty = other.expectedProgress(remote.Incarnation),
			remote.Incarnation, Progress{}, true
	}
	if grown := other.Current.max(remote.Progress); grown != other.Current {
		other.Current, n.Dirty = grown, true
	}
}

// HandleStatusRequest records the status that a peer sent in a request. It returns the progress that this
// node remembers from the peer's earlier incarnations, for use in the response.
func (n *Node) HandleStatusRequest(name string, own, remote Status) (known Progress) {
	other := n.Peers[name]
	if other == nil || remote.IsOtherCluster(own) {
		return Progress{}
	}
	known = other.expectedProgress(remote.Incarnation)
	n.recordStatus(other, remote)
	return known
}

// HandleStatusResponse records a member's response to the status own. An error means that this node must
// stop. foreign is true the first time the member reports a different cluster ID; from then on, no Raft
// messages are exchanged with it.
func (n *Node) HandleStatusResponse(name string, own, remote Status) (foreign bool, err error) {
	other := n.Peers[name]
	if remote.IsOtherCluster(own) {
		if other != nil {
			foreign = !other.OtherCluster
			other.OtherCluster, other.Confirmed = true, false
		}
		// If most other voters belong to another cluster, this node has the wrong directory.
		if 2*n.CountVoters(func(o *Peer) bool { return o.OtherCluster }) > len(n.OtherVoters()) {
			return foreign, fmt.Errorf("%s is of cluster %s, %s says this is cluster %s: %w",
				n.Dir, own.Cluster, name, remote.Cluster, ErrForeignDir)
		}
		return foreign, nil
	}
	if (n.State == Unconfirmed || n.State == Member) && !own.wasSentWhileEmpty() &&
		(remote.RequesterProgress.Commit > n.StartProgress.Commit || remote.RequesterProgress.Term > n.StartProgress.Term) {
		return false,
			fmt.Errorf("%s ends at entry %d of term %d, and %s remembers that %q had come to entry %d and term %d: %w. %s",
				n.Dir, n.StartProgress.Commit, n.StartProgress.Term, name, n.Name, remote.RequesterProgress.Commit,
				remote.RequesterProgress.Term, ErrOlderCopy, RejoinAdvice(remote.Cluster))
	}
	if other == nil {
		return false, nil // it was removed meanwhile
	}
	n.recordStatus(other, remote)
	other.LastStatus, other.Responded, other.OtherCluster = remote, true, false
	other.Confirmed = other.Confirmed || !own.wasSentWhileEmpty()
	return false, nil
}

// MustQueryLeader reports whether this node must ask a leader whose message it rejected for the leader's
// cluster ID and for its own role in that cluster.
func (n *Node) MustQueryLeader(leader string) bool {
	return n.State == Waiting || n.State == Refilling && n.isClusterUnknown(leader) || n.IsAlone()
}

// HandleLeaderStatus processes the response to such a query and returns the node's next state. An error means
// that this node must stop.
func (n *Node) HandleLeaderStatus(leader string, own, remote Status) (next State, err error) {
	other := remote.IsOtherCluster(own)
	switch {
	case n.State == Waiting && remote.RequesterSuffrage == NonVoter:
		return New, nil
	case n.State == Waiting && remote.RequesterSuffrage == Voter:
		return n.State, n.lostVoterError(remote.Cluster)
	case n.State == Refilling && other:
		return n.State, fmt.Errorf("%s was given up for cluster %s, and its leader %s says that it is cluster %s: %w. %s",
			n.Dir, own.Cluster, leader, remote.Cluster, ErrForeignDir, RejoinAdvice(remote.Cluster))
	case n.State == Refilling && remote.Cluster != "": // an empty ID means that the leader does not know it yet
		if n.verifiedLeaders == nil {
			n.verifiedLeaders = map[string]bool{}
		}
		n.verifiedLeaders[leader] = true
	case n.IsAlone() && other && remote.RequesterSuffrage != NoMember:
		// This node lost its directory and bootstrapped a new cluster on the empty one.
		return n.State,
			fmt.Errorf("%s is of cluster %s, which has no other member, and %s says that %q is a member of cluster %s: %w. %s",
				n.Dir, own.Cluster, leader, n.Name, remote.Cluster, ErrForeignDir, RejoinAdvice(remote.Cluster))
	}
	return n.State, nil
}

// isClusterUnknown reports whether the named node has yet to report its cluster ID, which a node that has
// just started may not know. A rejoining node accepts nothing from such a node.
func (n *Node) isClusterUnknown(name string) bool {
	if other := n.Peers[name]; other != nil && other.LastStatus.Cluster != "" {
		return false
	}
	return !n.verifiedLeaders[name]
}

// RefillProgress describes how much of the leader's committed log a node has.
type RefillProgress struct {
	Elapsed time.Duration // since the leader first sent its commit index; 0 if it has not
	Leader  Progress      // the leader's latest term and commit index
	Applied uint64        // index of the last entry that the node has applied
	Term    uint64        // term of the node's own entry at Leader.Commit; 0 if it has none
}

// isComplete reports whether the node has everything that the leader had committed, including an entry from
// the leader's own term. Until it commits such an entry, a new leader does not know the true commit index.
func (p RefillProgress) isComplete() bool {
	return p.Elapsed >= minRefillDuration && p.Leader.Commit != 0 && p.Applied >= p.Leader.Commit &&
		p.Term == p.Leader.Term
}

// NextState returns the state that the node should move to, or its current state. An error means that it must
// stop.
func (n *Node) NextState(f RefillProgress) (State, error) {
	switch n.State {
	case Empty:
		return n.nextStateFromEmpty()
	case Waiting:
		for _, other := range n.Peers {
			if other.LastStatus.RequesterSuffrage == Voter {
				return n.State, n.lostVoterError(other.LastStatus.Cluster)
			}
		}
	case Refilling, New:
		if f.isComplete() {
			return Member, nil
		}
	case Unconfirmed:
		confirmed := n.CountVoters(func(o *Peer) bool { return o.Confirmed })
		if slices.Contains(n.Members, Server{Name: n.Name, Voter: true}) {
			confirmed++ // a voter confirms itself
		}
		if confirmed >= n.Majority() {
			return Member, nil
		}
	case Member:
	}
	return n.State, nil
}

// nextStateFromEmpty lets the node bootstrap the cluster once all other nodes have reported empty
// directories, which proves that no cluster exists. A large majority (four of five) would prove it too, but a
// node starting a moment later would then find a running cluster and conclude that it had lost its data.
func (n *Node) nextStateFromEmpty() (State, error) {
	need := len(n.OtherVoters())
	if n.CountVoters(func(o *Peer) bool { return o.WasEmpty }) >= need {
		return Unconfirmed, nil
	}
	if n.CountVoters(func(o *Peer) bool {
		return o.WasEmpty || !o.Responded || o.LastStatus.State == Waiting.String()
	}) >= need {
		return Empty, nil
	}
	cluster, known := "", false
	for _, other := range n.Peers {
		if other.LastStatus.Cluster != "" {
			cluster = other.LastStatus.Cluster
		}
		known = known || other.LastStatus.RequesterSuffrage != NoMember
	}
	advice := RejoinAdvice(cluster)
	if !known {
		advice = joinAdvice(n.Name)
	}
	return Empty, fmt.Errorf("%s is empty, and the other nodes are a cluster already: %w. %s", n.Dir, ErrLostLog, advice)
}

// lostVoterError is the error for a node that waits to be added although its name already has a vote. Its
// empty directory replaces a lost one, and joining as a new node would forget that voter's promises.
func (n *Node) lostVoterError(cluster string) error {
	return fmt.Errorf("%s is empty, and %q has a vote in the cluster: it is no new node, it has lost its data: %w. %s",
		n.Dir, n.Name, ErrLostLog, RejoinAdvice(cluster))
}

// RejoinAdvice returns the instructions that end every error about a rejected data directory. cluster is the
// installation ID, or empty if it is not known.
func RejoinAdvice(cluster string) string {
	if cluster == "" {
		cluster = "<installation id, as GET /cluster shows it>"
	}
	return "To give up what is in it and have this node filled by the others, run `queue rejoin " + cluster +
		"` on it, or start it with an empty data directory and QUEUE_REJOIN set to that id (docs/operations.md)"
}

// joinAdvice returns the instructions for a node that the cluster does not know.
func joinAdvice(name string) string {
	return "The cluster has no member " + name +
		": to add this node under a name that was never used, start it with QUEUE_JOIN=true " +
		"and an empty data directory, and run `queue add` at a member (docs/operations.md)"
}

// Reasons for rejecting a Raft message.
var (
	ErrNoVote        = errors.New("this node has no vote yet")
	ErrNotAccepting  = errors.New("this node's directory is empty and it takes nothing yet")
	ErrMuted         = errors.New("a write of this node hangs, it is mute")
	ErrDiskFull      = errors.New("this node's disk is full")
	ErrAlone         = errors.New("this node has a cluster of its own, and no other member")
	ErrOtherCluster  = errors.New("the other node is of another cluster")
	ErrUnknownLeader = errors.New("the other node has not said yet which cluster it is of")
)

// Message is the type of an incoming Raft message.
type Message uint8

// Values of Message.
const (
	VoteRequest Message = iota // a vote or pre-vote request
	TimeoutNow                 // an order to start an election immediately
	Heartbeat                  // any AppendEntries request without entries
	Entries
	Snapshot
)

// DiskHealth describes local disk problems that make a node reject messages it would otherwise accept.
type DiskHealth struct {
	Muted    bool // a write is stalled, so the node behaves as if it were partitioned
	DiskFull bool
}

// CheckIncoming returns an error if the message must not reach Raft.
func (n *Node) CheckIncoming(m Message, from string, health DiskHealth) error {
	if err := n.CheckOutgoing(from, health); err != nil {
		return err
	}
	switch m {
	case VoteRequest, TimeoutNow:
		if !n.State.MayVote() {
			return ErrNoVote
		}
		return nil
	case Heartbeat, Entries, Snapshot:
	}
	switch {
	case n.State.rejectsEntries():
		return ErrNotAccepting
	case n.IsAlone():
		return ErrAlone
	case n.State == Refilling && n.isClusterUnknown(from):
		return ErrUnknownLeader
	case m != Heartbeat && health.DiskFull:
		return ErrDiskFull
	}
	return nil
}

// CheckOutgoing returns an error if this node must not send Raft messages to the named node.
func (n *Node) CheckOutgoing(to string, health DiskHealth) error {
	other := n.Peers[to]
	switch {
	case health.Muted:
		return ErrMuted
	case other != nil && other.OtherCluster:
		return ErrOtherCluster
	}
	return nil
}
