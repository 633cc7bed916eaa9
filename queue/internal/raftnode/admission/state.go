package admission

import (
	"errors"
	"time"
)

// State is a node's admission state, which determines what it may do in Raft.
type State uint8

// Values of State. The data directory determines the state in which a node starts. From there, the paths are:
//   - founding a cluster: Empty, Unconfirmed, Admitted
//   - joining a cluster: AwaitingAdd, NewlyAdded, Admitted
//   - replacing lost data: Refilling, Admitted
//   - restarting: Unconfirmed, Admitted
const (
	// Empty means that the data directory is empty. The node neither accepts entries nor votes until all
	// other nodes have reported empty directories too.
	Empty State = iota
	// AwaitingAdd means that the data directory is empty and the node is to be added to a cluster. It neither
	// accepts entries nor votes until the leader confirms that its name is not already a voter.
	AwaitingAdd
	// Refilling means that an operator has declared the data directory lost. The node accepts entries, but
	// does not vote until it has caught up with the leader.
	Refilling
	// NewlyAdded means that both the node and its directory are new. The node accepts entries and votes as
	// soon as Raft lets it, because it has no earlier votes or acknowledgements that it could contradict.
	NewlyAdded
	// Unconfirmed means that the node has a log. It does not vote until a majority of voters confirms that
	// its Progress is at least what they last saw it report, which shows that the directory was not rolled back.
	Unconfirmed
	// Admitted means that the node is fully admitted, and votes if it is a voter.
	Admitted
)

// String returns the name that nodes exchange and operators see. These names must not change, so they differ
// from those of the constants: Empty is "blank", AwaitingAdd "newcomer", Refilling "joining", NewlyAdded
// "added", Unconfirmed "returning" and Admitted "member".
func (s State) String() string {
	return [...]string{"blank", "newcomer", "joining", "added", "returning", "member"}[s]
}

// MayVote reports whether a node in this state is allowed to vote. Whether it is a voter is up to Raft.
func (s State) MayVote() bool { return s == NewlyAdded || s == Admitted }

// rejectsEntries reports whether a node in this state has no entries and accepts none.
func (s State) rejectsEntries() bool { return s == Empty || s == AwaitingAdd }

// Reasons why a node must stop. They are wrapped in errors that tell the operator what to do.
var (
	ErrForeignDir    = errors.New("the data directory belongs to another node")
	ErrLostLog       = errors.New("the data directory has lost its raft log")
	ErrRolledBackDir = errors.New("the data directory is an older copy")
	ErrOtherHistory  = errors.New("the data directory has a different history")
)

// Suffrage is a node's role in the membership.
type Suffrage string

// Values of Suffrage. They are sent between nodes.
const (
	NotMember Suffrage = ""
	NonVoter  Suffrage = "non-voter"
	Voter     Suffrage = "voter"
)

// Progress is a node's position in the log. It never decreases unless the data directory is lost or rolled
// back.
type Progress struct {
	Term        uint64 `json:"term"`
	CommitIndex uint64 `json:"commit"` // index of the last committed entry on the node's disk
}

// max returns the higher term and the higher commit index of p and other. Progress from before a restore does not
// count, because a restore sets the index back.
func (p Progress) max(other Progress) Progress {
	if IsAfterRestore(other.Term, p.Term) {
		return other
	}
	return Progress{max(p.Term, other.Term), max(p.CommitIndex, other.CommitIndex)}
}

// Status is the report that nodes exchange up to once a second, in both the request and the response.
type Status struct {
	ClusterID string `json:"cluster,omitempty"` // the random ID of the cluster, if known
	Address   string `json:"address,omitempty"` // the node's Raft address
	State     string `json:"standing"`          // the node's admission state, as State.String returns it
	Progress
	Incarnation     string  `json:"life"` // random for each process start
	DiskUsedPercent float64 `json:"disk_percent"`
	DiskLevel       uint8   `json:"disk_level"` // a disk.Level: which usage limit the disk has reached
	UnixMs          int64   `json:"unix_ms"`    // the node's wall clock when it sent the status
	// EncodingVersion is the newest command encoding that the node can read.
	EncodingVersion byte `json:"encoding,omitempty"`
	// KindVersions maps each kind that the node knows to the newest command version that it can read.
	KindVersions map[string]uint8 `json:"kinds,omitempty"`
	// RequesterProgress is the highest progress that the responder remembers of the requester's earlier
	// incarnations. A requester that has less has lost data. It is only set in responses.
	RequesterProgress Progress `json:"known"`
	// RequesterSuffrage is the requester's role in the responder's latest membership. It is only set in
	// responses.
	RequesterSuffrage Suffrage `json:"asker,omitempty"`
	// History outlines the node's log.
	History History `json:"history,omitzero"`
	// KnowsLeader is set if the node leads or follows a leader.
	KnowsLeader bool `json:"knows_leader,omitempty"`
	// LeadsRecipient is set if the node leads a cluster of which the recipient is a member.
	LeadsRecipient bool `json:"leads,omitempty"`
	// IsCutOff is set if the node's own requests reach no majority of the voters, so that it cannot win an election.
	IsCutOff bool `json:"cut_off,omitempty"`
	// OfferedSnapshotBytes is the disk space of a snapshot that the requester is about to send.
	OfferedSnapshotBytes int64 `json:"snapshot_bytes,omitempty"`
	// DiskRefusal says why the node stores no entries and no snapshot, if its disk is the reason.
	DiskRefusal string `json:"disk_refusal,omitempty"`
}

// MayVote reports whether the sender's state allows it to vote.
func (s Status) MayVote() bool { return s.State == NewlyAdded.String() || s.State == Admitted.String() }

// hasNeverCommitted reports whether the node cannot have taken part in a commit, because it is empty or has
// only just bootstrapped.
func (s Status) hasNeverCommitted() bool {
	return s.State == Empty.String() || (s.State == Unconfirmed.String() && s.Term <= 1 && s.CommitIndex <= 1)
}

// wasSentWhileEmpty reports whether the sender had no data yet. The response to such a status proves nothing
// about the data that the sender has now.
func (s Status) wasSentWhileEmpty() bool {
	return s.State == Empty.String() || s.State == AwaitingAdd.String()
}

// IsOtherCluster reports whether the two nodes are known to belong to different clusters.
func (s Status) IsOtherCluster(other Status) bool {
	return s.ClusterID != "" && other.ClusterID != "" && s.ClusterID != other.ClusterID
}

// PeerRecord is what a node remembers about another node across restarts. Incarnation identifies the latest
// run of that node's process that was seen.
type PeerRecord struct {
	EarlierProgress Progress `json:"before"` // highest progress reported in all earlier runs
	Incarnation     string   `json:"life"`   // the latest incarnation seen
	CurrentProgress Progress `json:"now"`    // highest progress reported in the latest run
	// EncodingVersion and KindVersions are the newest command versions that the node last reported it can
	// read.
	EncodingVersion byte             `json:"encoding,omitempty"`
	KindVersions    map[string]uint8 `json:"kinds,omitempty"`
}

// Peer is this node's view of another member.
type Peer struct {
	PeerRecord
	HasResponded bool   // the peer has responded since this node started
	LastStatus   Status // its latest response

	ReportedEmptyDir bool // it has reported an empty directory since this node started
	ConfirmedOurLog  bool // it has confirmed that this node's log reaches as far as it remembers
	InOtherCluster   bool // it reports a different cluster ID
	HasOtherHistory  bool // its log conflicts with this node's
	IsTooOld         bool // its latest status, since this node started, came from a release that is not supported

	ClockSkew     time.Duration // how far its wall clock is ahead of this node's
	IsClockSkewed bool          // ClockSkew is large enough for a warning

	isUnreachable bool // the last status request got no response
	// replacedRecords holds the records of the incarnations that reported before the latest one, oldest first. One of
	// them may still be the running one, because a status of an earlier process can arrive late.
	replacedRecords []PeerRecord
}

// maxReplacedRecords limits Peer.replacedRecords.
const maxReplacedRecords = 16

// expectedProgress returns the minimum progress that the given incarnation should have found on its disk at
// startup. That is what was known at its first report.
func (p *Peer) expectedProgress(incarnation string) Progress {
	if incarnation == p.Incarnation {
		return p.EarlierProgress
	}
	for _, record := range p.replacedRecords {
		if record.Incarnation == incarnation {
			return record.EarlierProgress
		}
	}
	return p.EarlierProgress.max(p.CurrentProgress)
}

// setIncarnation makes another incarnation the latest one.
func (p *Peer) setIncarnation(incarnation string) {
	expected, highest := p.expectedProgress(incarnation), p.EarlierProgress.max(p.CurrentProgress)
	if len(p.replacedRecords) == maxReplacedRecords {
		p.replacedRecords = p.replacedRecords[1:]
	}
	p.replacedRecords = append(p.replacedRecords, p.PeerRecord)
	p.Incarnation, p.EarlierProgress, p.CurrentProgress = incarnation, expected, Progress{}
	if highest != expected {
		p.CurrentProgress = highest // it has reported before, and the next one must have all that was seen since
	}
}

// HasReported reports whether this node knows the peer's versions, also from before its own restart. The oldest
// releases report none, and leave only their incarnation in the record.
func (p *Peer) HasReported() bool {
	return p.HasResponded || p.EncodingVersion != 0 || p.Incarnation != ""
}

// IsReachable reports whether the peer responded to the last status request.
func (p *Peer) IsReachable() bool { return p.HasResponded && !p.isUnreachable }

// HighestCommitIndex returns the highest commit index that the peer has reported. Unless it has lost its directory, it
// has all entries up to there.
func (p *Peer) HighestCommitIndex() uint64 {
	return max(p.EarlierProgress.CommitIndex, p.CurrentProgress.CommitIndex)
}
