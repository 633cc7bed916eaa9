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

// Node is a member of the queue, as the leader sees it.
type Node struct {
	Name         string
	Voter        bool
	SinceContact time.Duration
	// ClockSkew is how far the node's clock is ahead of the one that the queue trusts. It is 0 for a trusted clock.
	ClockSkew time.Duration
}

// LateSchedule is a schedule that was due, and has not succeeded since.
type LateSchedule struct {
	Job, Schedule string
	Overdue       time.Duration
	Running       bool
	Failure       string // why the last run failed; empty if no failed run is known
}

func findMissingComponents(input Input) (found []Issue) {
	if input.NoTable {
		found = append(found, Issue{
			Kind: NoTable, Severity: Warning, Text: "The edge does not know its functions yet.",
			Reason: "No queue node has told the edge.", Remedy: "`slimfaas logs edge` says whom the edge cannot reach.",
		})
	}
	if input.NoLeader {
		found = append(found, Issue{
			Kind: NoLeader, Severity: Critical, Text: "The queue has no leader.",
			Reason: "Async calls are refused until most queue nodes are back. Functions that are awake can be called.",
			Remedy: "Start the queue nodes that are down. `slimfaas logs queue` says why they ended.",
		})
	}
	if input.NoScaler {
		found = append(found, Issue{
			Kind: NoScaler, Severity: Critical, Text: "No scaler leads.",
			Reason: "Functions that are awake can be called. None goes to sleep, and none wakes unless a scaler runs.",
			Remedy: "Start a scaler if none runs. `slimfaas logs scaler` says what a scaler waits for.",
		})
	}
	return found
}

func findDownNodes(nodes []Node) []Issue {
	var down []string
	voters, reachable := 0, 0
	for _, n := range nodes {
		if n.Voter {
			voters++
		}
		if n.SinceContact > nodeDownThreshold {
			down = append(down, n.Name)
		} else if n.Voter {
			reachable++
		}
	}
	if len(down) == 0 {
		return nil
	}
	issue := Issue{
		Kind: NodeDown, Severity: Warning, Text: fmt.Sprintf("The queue node %s is away.", down[0]),
		Reason: fmt.Sprintf("%d of %d nodes answer, and the queue needs %d.", reachable, voters, voters/2+1),
		Remedy: fmt.Sprintf("Start %s again, or mend the network. `slimfaas logs queue` says more.", joinNames(down)),
	}
	if len(down) > 1 {
		issue.Text = fmt.Sprintf("The queue nodes %s are away.", joinNames(down))
	}
	return []Issue{issue}
}

func findFailingSchedules(schedules []LateSchedule) (found []Issue) {
	reported := map[string]bool{}
	for _, s := range schedules {
		why := quoteDetail(fmt.Sprintf("The last run of %q did not succeed: ", s.Schedule), s.Failure)
		if why == "" && !s.Running && s.Overdue > scheduleLateThreshold {
			why = fmt.Sprintf("%q was due more than %s ago, and no run goes on.",
				s.Schedule, formatDuration(scheduleLateThreshold))
		}
		if why == "" || reported[s.Job] {
			continue
		}
		reported[s.Job] = true
		found = append(found, Issue{
			Kind: Schedule, Severity: Warning, Job: s.Job, Reason: why,
			Text:   fmt.Sprintf("A schedule of the job %s does not succeed.", s.Job),
			Remedy: fmt.Sprintf("`slimfaas jobs %[1]s` lists the runs, and `slimfaas logs %[1]s` shows the last.", s.Job),
		})
	}
	return found
}
