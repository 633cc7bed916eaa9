package dashboard

import (
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// scalerDiscoveryTimeout is how long a newly started edge may take to receive a digest from the leading
// scaler.
const scalerDiscoveryTimeout = 3 * wire.DigestEvery

// systemHealthInput returns the system-wide input for health.Find. demand is the queue's current report, or
// nil.
func (co *Collector) systemHealthInput(system System, demand *wire.DemandReport, now time.Time) health.Input {
	input := health.Input{
		NoTable: !system.Synced, NoLeader: system.QueuePolled && system.QueueLeader == "",
		NoScaler:  system.ScalerLeader == "" && now.Sub(co.StartedAt) > scalerDiscoveryTimeout,
		Unwatched: demand.GetUnwatched(),
	}
	for _, m := range demand.GetMembers() {
		input.Nodes = append(input.Nodes, health.Node{
			Name: m.GetName(), Voter: m.GetVoter(), SinceContact: time.Duration(m.GetSilentMs()) * time.Millisecond,
			ClockSkew: time.Duration(m.GetClockSkewMs()) * time.Millisecond,
		})
	}
	if store := demand.GetFullDataStore(); store != nil {
		input.FullStore = &health.FullStore{
			CapacityBytes: store.GetCapacityBytes(), LimitedByDisk: store.GetLimitedByDisk(), Refusing: store.GetRefusing(),
		}
	}
	for _, s := range demand.GetLateSchedules() {
		input.Schedules = append(input.Schedules, health.LateSchedule{
			Job: s.GetJob(), Schedule: s.GetSchedule(), Running: s.GetRunning(), Failure: s.GetFailure(),
			Overdue: time.Duration(s.GetOverdueMs()) * time.Millisecond,
		})
	}
	return input
}

// functionHealthInput returns one function's input for health.Find.
func functionHealthInput(f *replica.Function, total *loadTotal, async backlog, backlogIsCurrent bool) health.Function {
	record, history := f.Record(), f.StartHistory()
	input := health.Function{
		Name: f.Name(), Problems: strings.Join(record.GetProblems(), "; "), Crash: history.Crash,
		StartingSince: history.StartingSince, UsualStart: history.TypicalStart, ReadySince: history.ReadySince,
		StartSeen: history.StartSeen, Calls: total.outcomes, PendingSince: total.pendingSince,
		Running: async.running, AwaitingCallback: async.awaiting, DeadLetters: async.dead,
	}
	if all := startObstacles(record); len(all) > 0 {
		input.Obstacle = all[0]
	}
	switch {
	case !history.StartingSince.IsZero() && len(f.Ready()) > 0:
		input.StartingSince = time.Time{} // a replica may serve sync calls before the orchestrator reports it ready
	case f.PausedBy() != "": // async calls are meant to wait
	case backlogIsCurrent && !total.incomplete: // otherwise this edge may have missed that calls are being delivered
		input.DueSince = async.oldestDue
	}
	return input
}

// startObstacles returns the reasons why a function's replicas are not ready, as reported by the orchestrator
// and the scaler.
func startObstacles(record *wire.FunctionRecord) (all []string) {
	for _, r := range record.GetReplicas() {
		switch r.GetState() {
		case wire.ReplicaState_REPLICA_STATE_PENDING, wire.ReplicaState_REPLICA_STATE_STARTING:
			if text := r.GetDetail(); text != "" {
				all = append(all, text)
			}
		}
	}
	all = append(all, record.GetObstacles()...)
	if awaited := record.GetAwaited(); len(awaited) > 0 {
		all = append(all, "it waits for "+strings.Join(awaited, ", "))
	}
	return all
}

// addIssues runs the health checks and adds their results to the snapshot.
func (s *Snapshot) addIssues(input health.Input, now time.Time) {
	s.allIssues = health.Find(input, now)
	s.Issues = health.Summarize(s.allIssues)
	worst := health.WorstByFunction(s.allIssues)
	for i := range s.Functions {
		row := &s.Functions[i]
		if issue, has := worst[row.Name]; has {
			row.Issue, row.IssueText = issue.Kind, issue.Text
		}
	}
}
