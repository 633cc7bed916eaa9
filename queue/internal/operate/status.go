package operate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const statusHelp = `Query every member and print one line for each. LAG is the number of log entries that a node is
behind, and CONTACT is the time since a follower last heard from the leader. The exit status is 3
if there is no leader, a member does not respond, the leader cannot reach a follower, a voter
stores no entries or is more than a second behind, or a membership change is not committed.

The first line ends with the format that a release must support to read the data. Before a
rollback, look up in CHANGELOG.md whether the older version reads that format.

Examples:
  queue status
  queue status --json
`

const membersHelp = `Print the membership according to the leader or, if there is none, according to the node with the
longest log. With --env, print it as the value of QUEUE_MEMBERS for a joining node.

Examples:
  queue members
  queue members --env
`

// maxMemberSilence is how long the leader may not hear from a member, as for the health problem node-away.
const maxMemberSilence = 3 * time.Second

var errUnreachable = errors.New("the leader cannot reach it; check its Raft address and the firewall")

// clusterStatus combines the responses of all nodes. `queue status --json` prints it. InstallationID
// identifies the cluster.
type clusterStatus struct {
	InstallationID   string         `json:"Installation"`
	Leader           string         `json:"Leader"`
	Term             uint64         `json:"Term"`
	CommitIndex      uint64         `json:"Commit"`
	HasPendingChange bool           `json:"Pending"` // a membership change is not yet committed
	Nodes            []memberStatus `json:"Nodes"`
	Format           *dataFormat    `json:"Format,omitempty"` // absent unless every member has reported its own
}

// dataFormat is what a release must support to start on the directory of any member.
type dataFormat struct {
	Log      uint32   `json:"Log"`
	State    uint32   `json:"State"`
	Features []string `json:"Features"` // the names of kinds, sorted
}

// combineFormats returns the format that covers all members, or nil if that of one is unknown.
func combineFormats(members []*wire.Member, responsesByName map[string]*wire.NodeResponse) *dataFormat {
	combined := &dataFormat{Features: []string{}}
	for _, m := range members {
		format := responsesByName[m.GetName()].GetFormat()
		if format == nil {
			return nil
		}
		combined.Log = max(combined.Log, format.GetLog())
		combined.State = max(combined.State, format.GetState())
		combined.Features = append(combined.Features, format.GetKinds()...)
	}
	slices.Sort(combined.Features)
	combined.Features = slices.Compact(combined.Features)
	return combined
}

func (f *dataFormat) String() string {
	if f == nil {
		return "unknown"
	}
	return fmt.Sprintf("log %d, state %d, features %s", f.Log, f.State, cmp.Or(strings.Join(f.Features, " "), "none"))
}

// memberStatus is one row of the status table.
type memberStatus struct {
	Name string `json:"Name"`
	// Role is "leader", "voter" or "non-voter".
	Role        string `json:"Role"`
	APIAddress  string `json:"API"`
	RaftAddress string `json:"Raft"`
	// RoutesAddress is where the node's NATS server accepts connections from other nodes.
	RoutesAddress        string `json:"Routes"`
	AppliedIndex         uint64 `json:"Applied"`
	LagEntries           int64  `json:"Lag"`       // CommitIndex of the cluster minus that of this node
	SinceLeaderContactMs int64  `json:"ContactMs"` // negative if there was no contact yet
	// UnfinishedCalls and DeadLetters (calls that failed permanently) are counted in this node's copy of the
	// state.
	UnfinishedCalls uint64 `json:"Unfinished"`
	DeadLetters     uint64 `json:"Dead"`
	Version         string `json:"Version"`
	ClockSkewMs     int64  `json:"ClockSkewMs,omitempty"` // offset from the other nodes; 0 if within tolerance
	// Error says why the node could not be queried, or why it does not follow the leader.
	Error string `json:"Error,omitempty"`

	hasResponded bool
}

// summarizeCluster combines the nodes' responses. It also returns the response that it relied on: the
// leader's, or else the one with the highest commit index. If no node responded, that response is nil and the
// error says why. Otherwise the summary is valid, and a non-nil error lists the reasons why the cluster is
// degraded.
func summarizeCluster(statuses []nodeStatus) (clusterStatus, *wire.NodeResponse, error) {
	var summary clusterStatus
	reference, hasLeader := findLeader(statuses)
	if !hasLeader {
		for _, status := range statuses {
			if status.response != nil &&
				(reference.response == nil ||
					status.response.GetCluster().GetCommitIndex() > reference.response.GetCluster().GetCommitIndex()) {
				reference = status
			}
		}
	}
	if reference.response == nil {
		var errs []error
		for _, status := range statuses {
			errs = append(errs, status.err)
		}
		return summary, nil, fmt.Errorf("no node responded: %w", errors.Join(errs...))
	}
	responsesByName, errorsByAddress := map[string]*wire.NodeResponse{}, map[string]error{}
	for _, status := range statuses {
		if status.response != nil {
			responsesByName[status.response.GetCluster().GetNode()] = status.response
		} else {
			errorsByAddress[stripScheme(status.endpoint)] = status.err
		}
	}
	cluster := reference.response.GetCluster()
	summary = clusterStatus{
		InstallationID:   cluster.GetInstallation(),
		Term:             cluster.GetTerm(),
		CommitIndex:      cluster.GetCommitIndex(),
		HasPendingChange: reference.response.GetConfigurationPending(),
		Nodes:            []memberStatus{},
	}
	summary.Format = combineFormats(cluster.GetMembers(), responsesByName)
	var problems []error
	if hasLeader {
		summary.Leader = cluster.GetNode()
	} else {
		problems = append(problems, errNoLeader)
	}
	if summary.HasPendingChange {
		problems = append(problems, errors.New("a membership change is not yet committed"))
	}
	for _, m := range cluster.GetMembers() {
		row := memberStatus{
			Name:          m.GetName(),
			APIAddress:    m.GetApiAddress(),
			RaftAddress:   m.GetRaftAddress(),
			RoutesAddress: m.GetRoutesAddress(),
			Role:          "non-voter",
		}
		switch {
		case m.GetName() == summary.Leader:
			row.Role = "leader"
		case m.GetVoter():
			row.Role = "voter"
		}
		row.ClockSkewMs = clockSkewMs(m, statuses)
		if n := responsesByName[m.GetName()]; n != nil {
			row.AppliedIndex = n.GetCluster().GetAppliedIndex()
			row.SinceLeaderContactMs = n.GetLastContactMs()
			row.Version = n.GetVersion()
			row.UnfinishedCalls, row.DeadLetters = n.GetUnfinished(), n.GetDead()
			row.LagEntries = max(0, int64(summary.CommitIndex)-int64(n.GetCluster().GetCommitIndex()))
			row.hasResponded = true
			var err error
			switch keepUpErr := findNode(statuses, row.Name).checkKeepsUp(summary.CommitIndex); {
			case errors.Is(keepUpErr, errNotStoring):
				err = keepUpErr
			case errors.Is(keepUpErr, errBehind) && reference.snapshotObstacle != "":
				err = fmt.Errorf("%w, because %s", errBehind, reference.snapshotObstacle)
			case hasLeader && row.Name != summary.Leader && isCutOff(m, n):
				err = errUnreachable
			case hasLeader && m.GetVoter():
				err = keepUpErr
			}
			if err != nil {
				row.Error = err.Error()
				problems = append(problems, fmt.Errorf("%s: %w", m.GetName(), err))
			}
		} else {
			err := errorsByAddress[m.GetApiAddress()]
			if err == nil {
				err = errors.New("no response")
			}
			row.Error = err.Error()
			problems = append(problems, fmt.Errorf("%s: %w", m.GetName(), err))
		}
		summary.Nodes = append(summary.Nodes, row)
	}
	return summary, reference.response, errors.Join(problems...)
}

// isCutOff reports whether a follower gets no log entries. member is the leader's view of it, which alone is not
// enough: a follower that cannot be dialed still polls the leader.
func isCutOff(member *wire.Member, follower *wire.NodeResponse) bool {
	hearsLeader := follower.GetLastContactMs() >= 0 && follower.GetCluster().GetLeader() != ""
	return !hearsLeader || time.Duration(member.GetSilentMs())*time.Millisecond > maxMemberSilence
}

// clockSkewMs returns how far member's clock is ahead. member comes from the leader's response, if there is a
// leader. If it shows no skew, the result is the first nonzero one that any node reports for that member.
func clockSkewMs(member *wire.Member, statuses []nodeStatus) (ms int64) {
	ms = member.GetClockSkewMs()
	for _, status := range statuses {
		for _, m := range status.response.GetCluster().GetMembers() {
			if ms == 0 && m.GetName() == member.GetName() {
				ms = m.GetClockSkewMs()
			}
		}
	}
	return ms
}

func runStatus(ctx context.Context, inv *invocation) error {
	if err := inv.requireNoArgs(); err != nil {
		return err
	}
	client, err := inv.newClient()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, inv.timeout)
	defer cancel()
	statuses := client.queryAllNodes(ctx)
	client.resampleLaggingVoters(ctx, statuses)
	summary, response, statusErr := summarizeCluster(statuses)
	if response == nil {
		return statusErr
	}
	if inv.jsonOutput {
		if err := inv.printJSON(summary); err != nil {
			return err
		}
	} else {
		inv.printStatusTable(summary)
	}
	if statusErr != nil {
		return ExitError{ExitDegraded, statusErr}
	}
	return nil
}

func (inv *invocation) printStatusTable(summary clusterStatus) {
	leader := summary.Leader
	if leader == "" {
		leader = "none"
	}
	inv.printLine("installation %s   leader %s   term %d   committed %d   format %s",
		summary.InstallationID, leader, summary.Term, summary.CommitIndex, summary.Format)
	t := tabwriter.NewWriter(inv.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "NODE\tROLE\tAPI\tAPPLIED\tLAG\tCONTACT\tUNFINISHED\tDEAD\tVERSION\tSTATE")
	for _, n := range summary.Nodes {
		state, contact := "ok", (time.Duration(n.SinceLeaderContactMs) * time.Millisecond).String()
		if n.SinceLeaderContactMs < 0 {
			contact = "never"
		}
		switch skew := (time.Duration(n.ClockSkewMs) * time.Millisecond).Round(time.Second); {
		case skew > 0:
			state = fmt.Sprintf("clock is %s ahead", skew)
		case skew < 0:
			state = fmt.Sprintf("clock is %s behind", -skew)
		}
		state = cmp.Or(n.Error, state)
		if !n.hasResponded {
			contact = "-"
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%d\t%d\t%s\t%d\t%d\t%s\t%s\n", n.Name, n.Role, n.APIAddress, n.AppliedIndex,
			n.LagEntries, contact,
			n.UnfinishedCalls, n.DeadLetters, n.Version, state)
	}
	_ = t.Flush() // a failed write to the terminal cannot be reported
}

func (inv *invocation) printJSON(v any) error {
	encoder := json.NewEncoder(inv.Out)
	encoder.SetIndent("", "  ")
	return encoder.Encode(v)
}

func runMembers(ctx context.Context, inv *invocation) error {
	if err := inv.requireNoArgs(); err != nil {
		return err
	}
	client, err := inv.newClient()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, inv.timeout)
	defer cancel()
	summary, response, statusErr := summarizeCluster(client.queryAllNodes(ctx))
	if response == nil {
		return statusErr
	}
	switch {
	case inv.printAsEnvValue:
		var list []raftnode.Member
		for _, n := range summary.Nodes {
			list = append(list, raftnode.Member{
				Name:          n.Name,
				RaftAddress:   n.RaftAddress,
				APIAddress:    n.APIAddress,
				RoutesAddress: n.RoutesAddress,
			})
		}
		inv.printLine("%s", inv.FormatMembers(list))
	case inv.jsonOutput:
		return inv.printJSON(append([]*wire.Member{}, response.GetCluster().GetMembers()...))
	default:
		t := tabwriter.NewWriter(inv.Out, 0, 0, 2, ' ', 0)
		fmt.Fprintln(t, "NAME\tROLE\tRAFT\tAPI\tROUTES")
		for _, n := range summary.Nodes {
			fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\n", n.Name, n.Role, n.RaftAddress, n.APIAddress, n.RoutesAddress)
		}
		return t.Flush()
	}
	return nil
}
