package health

import (
	"fmt"
	"slices"
)

// lostMajorityPage has the steps that make one node's data that of all nodes.
const lostMajorityPage = "docs/operations/queue-recovery.md#a-majority-of-nodes-is-lost-permanently"

// queueNodes returns the names of the queue nodes that have responded to the edge, and of those that have not.
func (in *Installation) queueNodes() (running, silent []string) {
	for _, p := range in.Processes {
		switch {
		case p.Program != QueueNode:
		case p.Status != nil:
			running = append(running, p.Name)
		default:
			silent = append(silent, p.Name)
		}
	}
	return running, silent
}

// refineNoLeaderRemedy returns the issue with a remedy that takes into account which queue nodes are running.
func refineNoLeaderRemedy(in *Installation, issue Issue) Issue {
	running, silent := in.queueNodes()
	showLogs := in.Suggest.Command("logs queue", "")
	switch {
	case issue.Kind != NoQueueLeader, len(running) == 0:
	case len(silent) > 0:
		issue.Remedy = fmt.Sprintf("Start %s, or check the network, and run %s for the cause. If a rollback or a "+
			"scale-down has removed nodes, %s If most nodes have lost their data, see %s.",
			joinNames(silent), showLogs, restoreNodesAdvice, lostMajorityPage)
	case len(findHistoryMismatch(in)) > 0:
		issue.Remedy = "All queue nodes are running, but their histories differ. See " + lostMajorityPage + "."
	default:
		issue.Remedy = fmt.Sprintf("All queue nodes are running, so run %s for the cause. Check that their names resolve "+
			"to their current addresses, and that they reach each other's Raft port. If most nodes have lost their data, "+
			"see %s.", showLogs, lostMajorityPage)
	}
	return issue
}

// findHistoryMismatch reports queue nodes that ignore each other because their logs conflict.
func findHistoryMismatch(in *Installation) []Issue {
	var involved []string
	for _, p := range in.Processes {
		if others := p.Status.GetOtherHistories(); len(others) > 0 {
			involved = append(append(involved, p.Name), others...)
		}
	}
	if len(involved) == 0 || in.QueueLeader != "" { // a leader makes the nodes with another history stop
		return nil
	}
	slices.Sort(involved)
	issue := Issue{
		Kind:     StateMismatch,
		Severity: Critical,
		Text:     fmt.Sprintf("Queue nodes %s have different histories.", joinNames(slices.Compact(involved))),
		Reason:   "Their logs conflict, so they do not vote for each other. Each may have calls that the others lack.",
		Remedy: "Choose the node whose data you want to keep as the survivor, and restore that on all nodes (" +
			lostMajorityPage + ").",
	}
	if _, silent := in.queueNodes(); len(silent) > 0 {
		issue.Remedy = fmt.Sprintf("Start %s first, which may restore a majority. If that is impossible, see %s.",
			joinNames(silent), lostMajorityPage)
	}
	return []Issue{issue}
}
