package health

import (
	"fmt"
	"time"
)

const (
	// nodeDownThreshold is how long a queue node may be out of contact. Nodes contact each other at least
	// every 2 seconds.
	nodeDownThreshold = 3 * time.Second
	// scheduleLateThreshold is how long a scheduled run may be overdue.
	scheduleLateThreshold = 5 * time.Minute
)

// Node is a member of the queue's Raft cluster, as the cluster's leader sees it.
type Node struct {
	Name             string
	IsVoter          bool
	TimeSinceContact time.Duration
	// ClockSkew is how far the node's clock is ahead of the clocks on which the rest of the cluster agrees,
	// or negative if it is behind. It is 0 if the difference is within the cluster's tolerance.
	ClockSkew time.Duration
}

// LateSchedule is a job's cron schedule whose due time has passed without a successful run.
type LateSchedule struct {
	Job, Schedule string
	OverdueBy     time.Duration
	HasActiveRun  bool
	LastFailure   string // why the last run failed; empty if no failed run is known
}

// findMissingComponents reports a missing function table, queue leader or leading scaler.
func findMissingComponents(input Input) (issues []Issue) {
	if input.FunctionTableNotSynced {
		issues = append(issues, Issue{
			Kind: FunctionTableNotSynced, Severity: Warning, Text: "The edge does not know its functions yet.",
			Reason: "No queue node has told the edge.", Remedy: "`slimfaas logs edge` says whom the edge cannot reach.",
		})
	}
	if input.NoQueueLeader {
		issues = append(issues, Issue{
			Kind: NoQueueLeader, Severity: Critical, Text: "The queue has no leader.",
			Reason: "Async calls are refused until most queue nodes are back. Functions that are awake can be called.",
			Remedy: "Start the queue nodes that are down. `slimfaas logs queue` says why they ended.",
		})
	}
	if input.NoLeadingScaler {
		issues = append(issues, Issue{
			Kind: NoLeadingScaler, Severity: Critical, Text: "No scaler leads.",
			Reason: "Functions that are awake can be called. None goes to sleep, and none wakes unless a scaler runs.",
			Remedy: "Start a scaler if none runs. `slimfaas logs scaler` says what a scaler waits for.",
		})
	}
	return issues
}

func findDownNodes(nodes []Node) []Issue {
	var downNodes []string
	voterCount, reachableVoters := 0, 0
	for _, n := range nodes {
		if n.IsVoter {
			voterCount++
		}
		if n.TimeSinceContact > nodeDownThreshold {
			downNodes = append(downNodes, n.Name)
		} else if n.IsVoter {
			reachableVoters++
		}
	}
	if len(downNodes) == 0 {
		return nil
	}
	issue := Issue{
		Kind: NodeDown, Severity: Warning, Text: fmt.Sprintf("The queue node %s is away.", downNodes[0]),
		Reason: fmt.Sprintf("%d of %d nodes answer, and the queue needs %d.", reachableVoters, voterCount, voterCount/2+1),
		Remedy: fmt.Sprintf("Start %s again, or mend the network. `slimfaas logs queue` says more.", joinNames(downNodes)),
	}
	if len(downNodes) > 1 {
		issue.Text = fmt.Sprintf("The queue nodes %s are away.", joinNames(downNodes))
	}
	return []Issue{issue}
}

// findFailingSchedules reports the jobs with a schedule whose last run failed, or that is long overdue with
// no run in progress.
func findFailingSchedules(schedules []LateSchedule) (issues []Issue) {
	reportedJobs := map[string]bool{}
	for _, s := range schedules {
		reason := formatDetail(fmt.Sprintf("The last run of %q did not succeed: ", s.Schedule), s.LastFailure)
		if reason == "" && !s.HasActiveRun && s.OverdueBy > scheduleLateThreshold {
			reason = fmt.Sprintf("%q was due more than %s ago, and no run goes on.",
				s.Schedule, formatDuration(scheduleLateThreshold))
		}
		if reason == "" || reportedJobs[s.Job] {
			continue
		}
		reportedJobs[s.Job] = true
		issues = append(issues, Issue{
			Kind: ScheduleFailing, Severity: Warning, Job: s.Job, Reason: reason,
			Text:   fmt.Sprintf("A schedule of the job %s does not succeed.", s.Job),
			Remedy: fmt.Sprintf("`slimfaas jobs %[1]s` lists the runs, and `slimfaas logs %[1]s` shows the last.", s.Job),
		})
	}
	return issues
}
