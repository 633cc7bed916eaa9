package rpc

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

const (
	// membershipChangeTimeout limits a membership change or a leadership transfer.
	membershipChangeTimeout = 10 * time.Second
	// A non-voter has caught up when it is at most maxCatchUpLag entries behind in each of catchUpChecks
	// checks, catchUpInterval apart.
	maxCatchUpLag   = raftnode.MaxCatchUpLag
	catchUpChecks   = 10
	catchUpInterval = 100 * time.Millisecond
	// peerQueryTimeout limits one request to another node.
	peerQueryTimeout = time.Second
	// maxMembers limits the size of a cluster, including non-voters.
	maxMembers = 9
	// backupChunkSize is how many bytes of a backup are sent per message.
	backupChunkSize = 256 << 10
)

// HeaderNotStoring holds, in a response to AdminService.Node, the reason why the node stores no entries, if any.
const HeaderNotStoring = "Slimfaas-Not-Storing"

// HeaderSnapshotObstacle is set in the response of a leader that cannot make a snapshot for a follower, and says why.
const HeaderSnapshotObstacle = "Slimfaas-Snapshot-Obstacle"

// ErrMembershipChanged means that a change was based on an outdated membership, and was not applied.
var ErrMembershipChanged = errors.New("the membership changed concurrently")

// Membership is the cluster's Raft configuration, as one node knows it.
type Membership struct {
	Members   []*wire.Member
	Version   uint64 // changes with every membership change; 0 if unknown
	IsPending bool   // the latest change is not yet known to be committed
	// IsLeader is set if this node is the leader.
	IsLeader           bool
	SinceLeaderContact time.Duration // negative if the leader was never heard from
}

// MembershipChangeKind is the type of a membership change.
type MembershipChangeKind uint8

// Values of MembershipChangeKind.
const (
	AddNonvoter    MembershipChangeKind = 1 + iota // add a member that does not vote yet
	PromoteToVoter                                 // give a non-voter its vote
	RemoveMember
)

// MembershipChange is a membership change. It applies only if Version still equals the current Membership.Version.
// PromoteToVoter and RemoveMember need only the member's name.
type MembershipChange struct {
	Kind    MembershipChangeKind
	Member  *wire.Member
	Version uint64
}

// Snapshot is a readable copy of the replicated state at a Raft index.
type Snapshot struct {
	Index, Term uint64
	Size        int64
	io.ReadCloser
}

// Cluster is the part of the Raft node that Admin uses. Its methods return the same errors as those of Node,
// or ErrMembershipChanged.
type Cluster interface {
	Membership() Membership
	ChangeMembership(ctx context.Context, c MembershipChange) error
	// TransferTo transfers the leadership to the named voter or, if name is empty, to any that can lead.
	TransferTo(ctx context.Context, name string) error
	// CheckFollower returns an error unless the named member may vote and stores the leader's entries.
	CheckFollower(ctx context.Context, name string) error
	// NotStoringReason returns the reason why this node stores no entries, or "" if it does.
	NotStoringReason() string
	// SnapshotObstacle returns the reason why this node cannot send a snapshot that a follower needs, or "".
	SnapshotObstacle() string
	// Backup returns a snapshot that includes everything committed before the call.
	Backup(ctx context.Context) (*Snapshot, error)
	// DataFormat returns what a release must support to start on this node's directory.
	DataFormat() (*wire.DataFormat, error)
}

// PeerClient queries other queue nodes.
type PeerClient interface {
	// Cluster returns the cluster status (leader, members and log indexes) as the node at an API address sees
	// it.
	Cluster(ctx context.Context, address string) (*wire.ClusterResponse, error)
}

// AdminConfig configures an Admin.
type AdminConfig struct {
	Name string // this node's name
	// Node gives access to this node's replicated state. Its method Node.Cluster, which is unrelated to the
	// Cluster field below, returns the leader, members and log indexes as this node sees them.
	Node       Node
	Cluster    Cluster
	PeerClient PeerClient
	// NotLeader returns the error that redirects a client to the leader.
	NotLeader func() error
	Version   string // the program's version
	Log       *slog.Logger
}

// Admin implements the AdminService, which the queue's operator commands call to manage members and take
// backups.
type Admin struct {
	config   AdminConfig
	stopping stopAnnouncement
}

var _ wireconnect.AdminServiceHandler = (*Admin)(nil)

// NewAdmin returns an Admin.
func NewAdmin(c AdminConfig) *Admin { return &Admin{config: c} }

// Node is the RPC that returns this node's status: its Raft state, the membership and the call counts.
func (a *Admin) Node(
	_ context.Context, r *connect.Request[wire.NodeRequest],
) (*connect.Response[wire.NodeResponse], error) {
	m := a.config.Cluster.Membership()
	resp := &wire.NodeResponse{
		Cluster:              a.config.Node.Cluster(),
		ConfigurationVersion: m.Version,
		ConfigurationPending: m.IsPending,
		Leading:              m.IsLeader,
		LastContactMs:        m.SinceLeaderContact.Milliseconds(),
		Version:              a.config.Version,
	}
	if m.SinceLeaderContact < 0 {
		resp.LastContactMs = -1
	}
	resp.Format, _ = a.config.Cluster.DataFormat() // a damaged state must not hide the rest of the status
	a.config.Node.View(func(m *fsm.Machine) {
		// The installation ID identifies the cluster.
		resp.Cluster.Installation = m.InstallationID()
		unfinished, _, dead := m.CallCounts()
		resp.Unfinished, resp.Dead = uint64(unfinished), uint64(dead)
	})
	response := connect.NewResponse(resp)
	a.stopping.exchange(r.Header(), response.Header())
	if reason := a.config.Cluster.NotStoringReason(); reason != "" {
		response.Header().Set(HeaderNotStoring, reason)
	}
	if reason := a.config.Cluster.SnapshotObstacle(); reason != "" {
		response.Header().Set(HeaderSnapshotObstacle, reason)
	}
	return response, nil
}

// AddMember adds a non-voter.
func (a *Admin) AddMember(
	ctx context.Context, r *connect.Request[wire.AddMemberRequest],
) (*connect.Response[wire.ChangeResponse], error) {
	requested, m := r.Msg.GetMember(), a.config.Cluster.Membership()
	if !m.IsLeader {
		return nil, a.config.NotLeader()
	}
	if err := validateMember(requested); err != nil {
		return nil, connect.NewError(connect.CodeInvalidArgument, err)
	}
	for _, existing := range m.Members {
		switch {
		case existing.GetName() == requested.GetName() && existing.GetRaftAddress() == requested.GetRaftAddress():
			return unchangedResponse(m)
		case existing.GetName() == requested.GetName():
			return nil, connect.NewError(connect.CodeFailedPrecondition,
				fmt.Errorf("%s is already a member at %s: a node at a different address needs a different name",
					existing.GetName(), existing.GetRaftAddress()))
		case existing.GetRaftAddress() == requested.GetRaftAddress():
			return nil, connect.NewError(connect.CodeFailedPrecondition,
				fmt.Errorf("%s is already the address of %s", existing.GetRaftAddress(), existing.GetName()))
		}
	}
	if len(m.Members) >= maxMembers {
		return nil, connect.NewError(connect.CodeFailedPrecondition,
			fmt.Errorf("the cluster has %d members, and the maximum is %d", len(m.Members), maxMembers))
	}
	return a.applyChange(ctx, MembershipChange{
		Kind:    AddNonvoter,
		Member:  requested,
		Version: r.Msg.GetConfigurationVersion(),
	})
}

func validateMember(m *wire.Member) error {
	if m.GetName() == "" || len(m.GetName()) > maxNameBytes || strings.ContainsAny(m.GetName(), ",= ") {
		return fmt.Errorf("%q is not a valid member name", m.GetName())
	}
	// The routes address is where the other nodes connect to this member's message bus.
	for _, address := range []string{m.GetRaftAddress(), m.GetApiAddress(), m.GetRoutesAddress()} {
		host, port, err := net.SplitHostPort(address)
		if err != nil || host == "" || port == "" || port == "0" || strings.Contains(address, ",") {
			return fmt.Errorf("address %q of %s is not host:port", address, m.GetName())
		}
	}
	return nil
}

// PromoteMember gives a non-voter its vote once it has caught up.
func (a *Admin) PromoteMember(
	ctx context.Context, r *connect.Request[wire.PromoteMemberRequest],
) (*connect.Response[wire.ChangeResponse], error) {
	m := a.config.Cluster.Membership()
	if !m.IsLeader {
		return nil, a.config.NotLeader()
	}
	member := findMember(m.Members, r.Msg.GetName())
	switch {
	case member == nil:
		return nil, connect.NewError(connect.CodeFailedPrecondition, fmt.Errorf("%s is not a member", r.Msg.GetName()))
	case member.GetVoter():
		return unchangedResponse(m)
	}
	if err := a.checkCaughtUp(ctx, member); err != nil {
		return nil, connect.NewError(connect.CodeUnavailable, err)
	}
	return a.applyChange(ctx, MembershipChange{
		Kind:    PromoteToVoter,
		Member:  member,
		Version: r.Msg.GetConfigurationVersion(),
	})
}

// checkCaughtUp returns an error unless member keeps up with the log. It polls the member itself, because the
// leader does not know how much a follower has applied.
func (a *Admin) checkCaughtUp(ctx context.Context, member *wire.Member) error {
	ticker := time.NewTicker(catchUpInterval)
	defer ticker.Stop()
	for range catchUpChecks {
		leaderStatus := a.config.Node.Cluster()
		status, err := a.queryMember(ctx, member)
		if err != nil {
			return err
		}
		// A node that formed its own cluster, or belongs to another one, reports a different leader.
		if status.GetLeader() != a.config.Name {
			return fmt.Errorf("%s follows %q, not %s", member.GetName(), status.GetLeader(), a.config.Name)
		}
		if lag := int64(leaderStatus.GetCommitIndex()) - int64(status.GetCommitIndex()); lag > maxCatchUpLag {
			return fmt.Errorf("%s is %d entries behind", member.GetName(), lag)
		}
		if lag := int64(leaderStatus.GetCommitIndex()) - int64(status.GetAppliedIndex()); lag > maxCatchUpLag {
			return fmt.Errorf("%s has %d entries still to apply", member.GetName(), lag)
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return a.config.Cluster.CheckFollower(ctx, member.GetName())
}

// queryMember fetches a member's cluster status, and verifies that the expected node responded.
func (a *Admin) queryMember(ctx context.Context, member *wire.Member) (*wire.ClusterResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, peerQueryTimeout)
	defer cancel()
	status, err := a.config.PeerClient.Cluster(ctx, member.GetApiAddress())
	if err != nil {
		return nil, err
	}
	if status.GetNode() != member.GetName() {
		return nil, fmt.Errorf("the address of %s is served by %s", member.GetName(), status.GetNode())
	}
	return status, nil
}

// RemoveMember removes a member. Unless forced, it refuses if the remaining voters would have no live
// majority.
func (a *Admin) RemoveMember(
	ctx context.Context, r *connect.Request[wire.RemoveMemberRequest],
) (*connect.Response[wire.ChangeResponse], error) {
	m := a.config.Cluster.Membership()
	if !m.IsLeader {
		return nil, a.config.NotLeader()
	}
	member := findMember(m.Members, r.Msg.GetName())
	switch {
	case member == nil:
		return unchangedResponse(m)
	case member.GetName() == a.config.Name:
		return nil, connect.NewError(connect.CodeFailedPrecondition,
			fmt.Errorf("%s is the leader: transfer leadership first (queue transfer)", a.config.Name))
	}
	if member.GetVoter() && !r.Msg.GetForce() {
		if err := a.checkQuorumWithout(ctx, m.Members, member.GetName()); err != nil {
			return nil, err
		}
	}
	return a.applyChange(ctx, MembershipChange{
		Kind:    RemoveMember,
		Member:  member,
		Version: r.Msg.GetConfigurationVersion(),
	})
}

// checkQuorumWithout returns an RPC error unless a majority of the voters other than excludedName stores entries. The
// error invites a retry if enough of them respond, because they may catch up.
func (a *Admin) checkQuorumWithout(ctx context.Context, members []*wire.Member, excludedName string) error {
	voters := 0
	var unreachable, notStoring []error
	for _, m := range members {
		if !m.GetVoter() || m.GetName() == excludedName {
			continue
		}
		voters++
		if m.GetName() == a.config.Name {
			continue
		}
		if _, err := a.queryMember(ctx, m); err != nil {
			unreachable = append(unreachable, err)
		} else if err := a.config.Cluster.CheckFollower(ctx, m.GetName()); err != nil {
			notStoring = append(notStoring, err)
		}
	}
	alive := voters - len(unreachable)
	if alive <= voters/2 {
		return connect.NewError(connect.CodeFailedPrecondition, fmt.Errorf(
			"without %s only %d of %d voters would be alive: %w", excludedName, alive, voters, errors.Join(unreachable...)))
	}
	if storing := alive - len(notStoring); storing <= voters/2 {
		return connect.NewError(connect.CodeUnavailable, fmt.Errorf(
			"without %s only %d of %d voters would store entries: %w",
			excludedName, storing, voters, errors.Join(notStoring...)))
	}
	return nil
}

// Transfer transfers the leadership to another voter.
func (a *Admin) Transfer(
	ctx context.Context, r *connect.Request[wire.TransferRequest],
) (*connect.Response[wire.TransferResponse], error) {
	m, targetName := a.config.Cluster.Membership(), r.Msg.GetTo()
	if !m.IsLeader {
		return nil, a.config.NotLeader()
	}
	if targetName == a.config.Name {
		return connect.NewResponse(&wire.TransferResponse{}), nil
	}
	if member := findMember(m.Members, targetName); targetName != "" && (member == nil || !member.GetVoter()) {
		return nil, connect.NewError(connect.CodeFailedPrecondition, fmt.Errorf("%s is not a voter", targetName))
	}
	ctx, cancel := context.WithTimeout(ctx, membershipChangeTimeout)
	defer cancel()
	if err := a.config.Cluster.TransferTo(ctx, targetName); err != nil {
		return nil, a.toRPCError(err)
	}
	a.config.Log.Info("leadership transferred", "to", targetName)
	return connect.NewResponse(&wire.TransferResponse{}), nil
}

// Backup streams a snapshot of the state: a header, the data, and its SHA-256.
func (a *Admin) Backup(
	ctx context.Context, _ *connect.Request[wire.BackupRequest], out *connect.ServerStream[wire.BackupResponse],
) error {
	snapshot, err := a.config.Cluster.Backup(ctx)
	if err != nil {
		return a.toRPCError(err)
	}
	defer func() { _ = snapshot.Close() }() // read-only
	header := &wire.BackupHeader{
		Node:          a.config.Name,
		Version:       a.config.Version,
		Index:         snapshot.Index,
		Term:          snapshot.Term,
		Size:          uint64(snapshot.Size),
		CreatedUnixMs: time.Now().UnixMilli(),
	}
	a.config.Node.View(func(m *fsm.Machine) { header.Installation = m.InstallationID() })
	if err := out.Send(&wire.BackupResponse{Part: &wire.BackupResponse_Header{Header: header}}); err != nil {
		return err
	}
	hasher, buffer := sha256.New(), make([]byte, backupChunkSize)
	for {
		n, err := io.ReadFull(snapshot, buffer)
		if n > 0 {
			hasher.Write(buffer[:n])
			if err := out.Send(&wire.BackupResponse{Part: &wire.BackupResponse_Data{Data: buffer[:n]}}); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			break
		}
		if err != nil {
			return connect.NewError(connect.CodeInternal, fmt.Errorf("reading the snapshot: %w", err))
		}
	}
	a.config.Log.Info("backup sent", "idx", snapshot.Index, "bytes", snapshot.Size)
	return out.Send(&wire.BackupResponse{Part: &wire.BackupResponse_End{End: &wire.BackupEnd{Sha256: hasher.Sum(nil)}}})
}

func (a *Admin) applyChange(ctx context.Context, c MembershipChange) (*connect.Response[wire.ChangeResponse], error) {
	if c.Version == 0 {
		return nil, connect.NewError(connect.CodeInvalidArgument,
			errors.New("configuration_version is required, to detect concurrent membership changes"))
	}
	ctx, cancel := context.WithTimeout(ctx, membershipChangeTimeout)
	defer cancel()
	if err := a.config.Cluster.ChangeMembership(ctx, c); err != nil {
		return nil, a.toRPCError(err)
	}
	updated := a.config.Cluster.Membership()
	a.config.Log.Info("membership changed", "kind", c.Kind, "member", c.Member.GetName(), "version", updated.Version)
	return connect.NewResponse(&wire.ChangeResponse{ConfigurationVersion: updated.Version}), nil
}

// unchangedResponse returns the response to a change that the membership m already satisfies.
func unchangedResponse(m Membership) (*connect.Response[wire.ChangeResponse], error) {
	return connect.NewResponse(&wire.ChangeResponse{ConfigurationVersion: m.Version, Unchanged: true}), nil
}

func findMember(members []*wire.Member, name string) *wire.Member {
	for _, m := range members {
		if m.GetName() == name {
			return m
		}
	}
	return nil
}

func (a *Admin) toRPCError(err error) error {
	switch {
	case errors.Is(err, ErrNotLeader):
		return a.config.NotLeader()
	case errors.Is(err, ErrMembershipChanged):
		return connect.NewError(connect.CodeAborted, err)
	case errors.Is(err, ErrOutcomeUnknown):
		return connect.NewError(connect.CodeUnknown, err)
	case errors.Is(err, statestore.ErrDamaged), errors.Is(err, statestore.ErrLost):
		return connect.NewError(connect.CodeFailedPrecondition, err) // a retry would hide the message
	case errors.Is(err, disk.ErrNoRoom), disk.IsFull(err):
		return connect.NewError(connect.CodeFailedPrecondition, err)
	default:
		return connect.NewError(connect.CodeUnavailable, err)
	}
}

// String returns the name of the kind, for logs.
func (k MembershipChangeKind) String() string {
	return [...]string{"", "add", "promote", "remove"}[k]
}
