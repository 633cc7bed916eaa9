// Package doctor collects the status of every edge, queue node and scaler for `slimfaas doctor`, and passes it
// to the rules in package health.
package doctor

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/peers"
	"github.com/slimfaas/slimfaas/edge/internal/projects"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/api/portview"
	"github.com/slimfaas/slimfaas/shared/busclient"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// stepTimeout limits each request to other programs. At most two are made in sequence.
	stepTimeout = 2 * time.Second
	// issuesTimeout exceeds the health checker's own timeout for the queue.
	issuesTimeout = 3 * time.Second
	// minReplyWait gives processes that the queue does not list, such as a standby scaler on Kubernetes, time to
	// reply.
	minReplyWait = 200 * time.Millisecond
	// maxReplies limits the replies to one request on the bus.
	maxReplies = 1024
)

// HealthChecker finds health issues. *dashboard.HealthChecker implements it.
type HealthChecker interface {
	// IssuesFor returns the health issues that the dashboard shows, with remedies for a user of program.
	IssuesFor(ctx context.Context, program string) (issues []health.Issue, ok bool)
}

// Doctor examines the installation that an edge belongs to. All fields but Projects are required.
type Doctor struct {
	Edge          *peers.Edge
	HealthChecker HealthChecker
	Functions     *replica.Set
	Queue         *queueclient.Client
	Bus           *busclient.Bus
	// Projects formats the commands in remedies. It is nil except under `slimfaas up`.
	Projects *projects.Set
}

// Diagnose runs all checks. It returns within about 4 seconds, even if other programs do not respond. program is
// the executable that the remedies name, or empty for slimfaas.
func (d *Doctor) Diagnose(ctx context.Context, program string) []health.Check {
	in := &health.Installation{LeadingScaler: d.Edge.TableDigest().GetLeader(), Suggest: d.Projects.Suggester()}
	in.Suggest.Program = program
	own := d.Edge.ProcessStatus()
	var edges, nodes, scalers []health.Process
	var requests sync.WaitGroup
	requests.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, issuesTimeout)
		defer cancel()
		issues, ok := d.HealthChecker.IssuesFor(ctx, program)
		in.Issues = issues
		in.IssuesUnknown = !ok
	})
	requests.Go(func() { nodes, in.QueueLeader, in.NonVoters = d.queryQueueNodes(ctx) })
	requests.Go(func() { d.addStoredState(ctx, in) })
	edgeNames, scalerNames, err := d.listSessions(ctx)
	in.SessionsUnknown = err != nil
	edgeNames = slices.DeleteFunc(edgeNames, func(name string) bool { return name == own.GetName() })
	if in.LeadingScaler != "" && !slices.Contains(scalerNames, in.LeadingScaler) {
		scalerNames = append(scalerNames, in.LeadingScaler)
	}
	requests.Go(func() {
		request := &wire.AttemptsAsk{Edge: own.GetName(), WithStatus: true}
		edges = d.queryBus(ctx, health.Edge, edgeNames, wire.SubjectAttempts, request, &wire.Attempts{})
	})
	requests.Go(func() {
		request := &wire.ExplainRequest{WithStatus: true}
		scalers = d.queryBus(ctx, health.Scaler, scalerNames, wire.SubjectExplain, request, &wire.ExplainResponse{})
	})
	requests.Wait()
	if in.StoredStateUnknown { // the nodes also name a leader that is elected, but does not serve
		in.QueueLeader = ""
	}

	in.Processes = slices.Concat([]health.Process{{Program: health.Edge, Name: own.GetName(), Status: own}},
		edges, nodes, scalers)
	slices.SortFunc(in.Processes, func(a, b health.Process) int {
		return cmp.Or(cmp.Compare(a.Program, b.Program), cmp.Compare(a.Name, b.Name))
	})
	for _, f := range d.Functions.All() {
		for _, port := range portview.FromGrants(f.Record().GetPorts()) {
			in.Ports = append(in.Ports, health.FunctionPort{Function: f.Name(), Port: port})
		}
		in.AmbiguousNames = append(in.AmbiguousNames, f.Record().GetAmbiguousNames()...)
		if start := f.DetailedRecord().For(access.AnyOperator()).GetLastFailedStart(); start != nil {
			in.FailedStarts = append(in.FailedStarts, health.FailedStart{
				Function:    f.Name(),
				FailedStart: start.View(),
				CannotWake:  f.PausedBy() != "" || f.Record().Code() == function.CodeScaledExternally,
			})
		}
		if count := f.Record().GetWakeLoop(); count > 0 {
			in.WakeLoops = append(in.WakeLoops, health.WakeLoop{Function: f.Name(), Count: count})
		}
		switch {
		case f.Paused():
			in.Paused++
		case f.Stopped():
			in.Stopped++
		case len(f.UsableReplicas()) > 0, f.Record().GetUnreachableReason() != "" && !f.StartHistory().ReadySince.IsZero():
			in.Ready++
		case f.Record().GetDesiredReplicas() > 0:
			in.Starting++
		default:
			in.Asleep++
		}
	}
	return health.Diagnose(in, time.Now())
}

// addStoredState adds the state of the schedules, and what the queue stores for functions and jobs that no longer
// exist.
func (d *Doctor) addStoredState(ctx context.Context, in *health.Installation) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	report, err := d.Queue.DemandWithHealth(ctx)
	in.StoredStateUnknown = err != nil
	in.Schedules = report.GetSchedules()
	in.UnreadStreams = report.GetUnreadStreams()
	in.SharedStreams = report.GetSharedStreams()
	in.AmbiguousShortNames = report.GetAmbiguousNames()
	in.Limits = report.GetLimits()
	in.LeftoverNamespaces = report.GetLeftoverNamespaces()
	in.RemovedJobs = report.GetRemovedJobs()
	for _, demand := range report.GetFunctions() {
		_, exists := d.Functions.Get(demand.GetFunction())
		if !exists && !slices.Contains(report.GetUnwatched(), demand.GetFunction()) {
			in.RemovedFunctions = append(in.RemovedFunctions, demand)
		}
	}
}

// listSessions returns the names of the edges and scalers that have a live session with the queue.
func (d *Doctor) listSessions(ctx context.Context) (edges, scalers []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	state, err := d.Queue.CoordinationState(ctx)
	for _, session := range state.GetSessions() {
		switch {
		case session.GetVanished() || session.GetEndedUnixMs() != 0:
		case session.GetKind() == wire.SessionKind_SESSION_KIND_EDGE:
			edges = append(edges, session.GetName())
		case session.GetKind() == wire.SessionKind_SESSION_KIND_SCALER:
			scalers = append(scalers, session.GetName())
		}
	}
	return edges, scalers, err
}

func (d *Doctor) queryQueueNodes(ctx context.Context) (nodes []health.Process, leader string, nonVoters []string) {
	sentAt := time.Now()
	var members []string
	d.Queue.DescribeNodes(ctx, func(response *wire.ClusterResponse) {
		node := newProcess(health.QueueNode, response.GetStatus(), sentAt, time.Now())
		node.Name = response.GetNode()
		nodes, leader = append(nodes, node), cmp.Or(leader, response.GetLeader())
		for _, member := range response.GetMembers() {
			members = append(members, member.GetName())
			if node.Name == response.GetLeader() && !member.GetVoter() { // a follower's list may be out of date
				nonVoters = append(nonVoters, member.GetName())
			}
		}
	})
	return addMissing(nodes, health.QueueNode, members), leader, nonVoters
}

// statusReply is a reply on the bus that may carry a status.
type statusReply interface {
	proto.Message
	GetStatus() *wire.ProcessStatus
}

// queryBus asks all processes of a program for their status, and waits until the expected ones have replied or
// stepTimeout has passed. It decodes each reply into reply.
func (d *Doctor) queryBus(
	ctx context.Context, program health.Program, expected []string, subject string, request proto.Message,
	reply statusReply,
) (processes []health.Process) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	sentAt, replies := time.Now(), make(chan health.Process, maxReplies)
	stop, err := d.Bus.RequestStream(subject, request, func(data []byte, err error) {
		if err != nil {
			cancel()
			return
		}
		if proto.Unmarshal(data, reply) != nil {
			return
		}
		select {
		case replies <- newProcess(program, reply.GetStatus(), sentAt, time.Now()):
		default:
		}
	})
	if err != nil {
		return addMissing(nil, program, expected)
	}
	defer stop()
	minWait := time.After(minReplyWait)
	for len(processes) < maxReplies && ctx.Err() == nil {
		select {
		case p := <-replies:
			processes = append(processes, p)
		case <-minWait:
			minWait = nil
		case <-ctx.Done():
		}
		// If nobody is missing, addMissing adds nothing.
		if minWait == nil && len(replies) == 0 && len(addMissing(processes, program, expected)) == len(processes) {
			break
		}
	}
	return addMissing(processes, program, expected)
}

// newProcess describes a process whose reply to a request from sentAt arrived at receivedAt. The process read its
// clock between the two times, so a slow reply never looks like skew.
func newProcess(program health.Program, status *wire.ProcessStatus, sentAt, receivedAt time.Time) health.Process {
	clock := time.UnixMilli(status.GetNowUnixMs())
	return health.Process{
		Program:     program,
		Name:        status.GetName(),
		Status:      status,
		ClockOffset: min(clock.Sub(sentAt), 0) + max(clock.Sub(receivedAt), 0),
	}
}

// addMissing returns a copy of replied with an entry for each expected process that has not replied.
func addMissing(replied []health.Process, program health.Program, expected []string) []health.Process {
	processes := slices.Clone(replied)
	for _, name := range slices.Compact(slices.Sorted(slices.Values(expected))) {
		if !slices.ContainsFunc(replied, func(p health.Process) bool { return p.Name == name }) {
			processes = append(processes, health.Process{Program: program, Name: name})
		}
	}
	return processes
}
