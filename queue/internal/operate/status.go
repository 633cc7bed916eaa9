package operate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"text/tabwriter"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const statusHelp = `Asks every member how it is and prints one line for each. LAG is in entries of the log, CONTACT how long ago a
follower heard the leader. Ends with 3 when there is no leader, a member does not answer, or a change of the membership is not
committed.
`

const membersHelp = `Prints the membership as the leader's log has it, or, while nobody leads, as the node knows it that knows of most entries.
With --env: as a value for QUEUE_MEMBERS, for a node that is to join.
`

// clusterStatus combines the responses of all nodes. `queue status --json` prints it.
type clusterStatus struct {
	Installation string         `json:"Installation"`
	Leader       string         `json:"Leader"`
	Term         uint64         `json:"Term"`
	Commit       uint64         `json:"Commit"`
	Pending      bool           `json:"Pending"` // a membership change is not yet committed
	Nodes        []memberStatus `json:"Nodes"`
}

// memberStatus is one row of the status table.
type memberStatus struct {
	Name        string `json:"Name"`
	Role        string `json:"Role"`
	API         string `json:"API"`
	Raft        string `json:"Raft"`
	Routes      string `json:"Routes"`
	Applied     uint64 `json:"Applied"`
	Lag         int64  `json:"Lag"`       // log entries behind the cluster's commit index
	ContactMs   int64  `json:"ContactMs"` // since the last contact with the leader; negative if never
	Unfinished  uint64 `json:"Unfinished"`
	Dead        uint64 `json:"Dead"`
	Version     string `json:"Version"`
	ClockSkewMs int64  `json:"ClockSkewMs,omitempty"` // ahead of the trusted clocks; 0 if trusted
	Error       string `json:"Error,omitempty"`
}

// summarizeCluster combines the nodes' responses. It also returns the response that it relied on: the
// leader's, or else the one with the highest commit index. That response is nil if no node responded.
// Otherwise an error lists the reasons why the cluster is degraded.
func summarizeCluster(all []nodeStatus) (clusterStatus, *wire.NodeResponse, error) {
	var o clusterStatus
	best, hasLeader := findLeader(all)
	if !hasLeader {
		for _, a := range all {
			if a.node != nil &&
				(best.node == nil || a.node.GetCluster().GetCommitIndex() > best.node.GetCluster().GetCommitIndex()) {
				best = a
			}
		}
	}
	if best.node == nil {
		var errs []error
		for _, a := range all {
			errs = append(errs, a.err)
		}
		return o, nil, fmt.Errorf("no node answers: %w", errors.Join(errs...))
	}
	byName, byAPI := map[string]*wire.NodeResponse{}, map[string]error{}
	for _, a := range all {
		if a.node != nil {
			byName[a.node.GetCluster().GetNode()] = a.node
		} else {
			byAPI[stripScheme(a.endpoint)] = a.err
		}
	}
	view := best.node.GetCluster()
	o = clusterStatus{Installation: view.GetInstallation(), Term: view.GetTerm(), Commit: view.GetCommitIndex(),
		Pending: best.node.GetConfigurationPending(), Nodes: []memberStatus{}}
	var problems []error
	if hasLeader {
		o.Leader = view.GetNode()
	} else {
		problems = append(problems, errNoLeader)
	}
	if o.Pending {
		problems = append(problems, errors.New("a change of the membership is not committed"))
	}
	for _, m := range view.GetMembers() {
		l := memberStatus{
			Name: m.GetName(), API: m.GetApiAddress(), Raft: m.GetRaftAddress(), Routes: m.GetRoutesAddress(), Role: "non-voter",
		}
		switch {
		case m.GetName() == o.Leader:
			l.Role = "leader"
		case m.GetVoter():
			l.Role = "voter"
		}
		l.ClockSkewMs = clockSkew(m, all)
		if n := byName[m.GetName()]; n != nil {
			l.Applied, l.ContactMs, l.Version = n.GetCluster().GetAppliedIndex(), n.GetLastContactMs(), n.GetVersion()
			l.Unfinished, l.Dead = n.GetUnfinished(), n.GetDead()
			l.Lag = max(0, int64(o.Commit)-int64(n.GetCluster().GetCommitIndex()))
		} else {
			err := byAPI[m.GetApiAddress()]
			if err == nil {
				err = errors.New("no answer")
			}
			l.Error = err.Error()
			problems = append(problems, fmt.Errorf("%s: %w", m.GetName(), err))
		}
		o.Nodes = append(o.Nodes, l)
	}
	return o, best.node, errors.Join(problems...)
}

// clockSkew returns the skew of a member's clock as the leader sees it, or else as another node does: a leader of an
// older release reports none.
func clockSkew(member *wire.Member, all []nodeStatus) (ms int64) {
	ms = member.GetClockSkewMs()
	for _, a := range all {
		for _, m := range a.node.GetCluster().GetMembers() {
			if ms == 0 && m.GetName() == member.GetName() {
				ms = m.GetClockSkewMs()
			}
		}
	}
	return ms
}

func runStatus(ctx context.Context, c *invocation) error {
	if err := c.requireNoArgs(); err != nil {
		return err
	}
	nodes, err := c.newClient()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	o, view, degraded := summarizeCluster(nodes.queryAllNodes(ctx))
	if view == nil {
		return degraded
	}
	if c.json {
		if err := c.printJSON(o); err != nil {
			return err
		}
	} else {
		c.printStatusTable(o)
	}
	if degraded != nil {
		return Failure{ExitDegraded, degraded}
	}
	return nil
}

func (i *invocation) printStatusTable(o clusterStatus) {
	leader := o.Leader
	if leader == "" {
		leader = "nobody"
	}
	i.printLine("installation %s   leader %s   term %d   committed %d", o.Installation, leader, o.Term, o.Commit)
	t := tabwriter.NewWriter(i.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "NODE\tROLE\tAPI\tAPPLIED\tLAG\tCONTACT\tUNFINISHED\tDEAD\tVERSION\tSTATE")
	for _, n := range o.Nodes {
		state, contact := "ok", (time.Duration(n.ContactMs) * time.Millisecond).String()
		if n.ContactMs < 0 {
			contact = "never"
		}
		switch skew := (time.Duration(n.ClockSkewMs) * time.Millisecond).Round(time.Second); {
		case skew > 0:
			state = fmt.Sprintf("clock is %s ahead", skew)
		case skew < 0:
			state = fmt.Sprintf("clock is %s behind", -skew)
		}
		if n.Error != "" {
			state, contact = n.Error, "-"
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%d\t%d\t%s\t%d\t%d\t%s\t%s\n", n.Name, n.Role, n.API, n.Applied, n.Lag, contact,
			n.Unfinished, n.Dead, n.Version, state)
	}
	_ = t.Flush() // a failed write to the terminal cannot be reported
}

func (i *invocation) printJSON(v any) error {
	encoder := json.NewEncoder(i.Out)
	encoder.SetIndent("", "  ")
	return encoder.Encode(v)
}

func runMembers(ctx context.Context, c *invocation) error {
	if err := c.requireNoArgs(); err != nil {
		return err
	}
	nodes, err := c.newClient()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	o, view, degraded := summarizeCluster(nodes.queryAllNodes(ctx))
	if view == nil {
		return degraded
	}
	switch {
	case c.env:
		var list []raftnode.Member
		for _, n := range o.Nodes {
			list = append(list, raftnode.Member{Name: n.Name, RaftAddress: n.Raft, APIAddress: n.API, RoutesAddress: n.Routes})
		}
		c.printLine("%s", c.FormatMembers(list))
	case c.json:
		return c.printJSON(append([]*wire.Member{}, view.GetCluster().GetMembers()...))
	default:
		t := tabwriter.NewWriter(c.Out, 0, 0, 2, ' ', 0)
		fmt.Fprintln(t, "NAME\tROLE\tRAFT\tAPI\tROUTES")
		for _, n := range o.Nodes {
			fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\n", n.Name, n.Role, n.Raft, n.API, n.Routes)
		}
		return t.Flush()
	}
	return nil
}
