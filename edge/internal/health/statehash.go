package health

import (
	"fmt"
	"slices"
)

// findStateMismatch reports queue nodes whose states differ after the same log entry. It advises a rejoin only for
// nodes that differ from a majority.
func findStateMismatch(in *Installation) []Issue {
	nodes := slices.DeleteFunc(slices.Clone(in.Processes), func(p Process) bool { return p.Program != QueueNode })
	var involved, outvoted []string
	for _, node := range nodes {
		var agreeing, differing []string
		for _, other := range nodes {
			if isEqual, ok := compareStates(node, other); isEqual {
				agreeing = append(agreeing, other.Name)
			} else if ok {
				differing = append(differing, other.Name)
			}
		}
		if len(differing) > 0 {
			involved = append(involved, node.Name)
			if 2*len(agreeing) > len(nodes) {
				outvoted = differing
			}
		}
	}
	if len(involved) == 0 {
		return nil
	}
	issue := Issue{
		Kind:     StateMismatch,
		Severity: Critical,
		Text:     fmt.Sprintf("The queue's state differs between %s.", joinNames(involved)),
		Reason:   "The state hashes differ at the same log entry, so calls and data depend on which node leads.",
		Remedy: "No majority agrees. Check again once all nodes run the same version. If that changes nothing, " +
			"back up the node whose data you want, and restore that backup on all (docs/operations/queue.md).",
	}
	if len(outvoted) > 0 {
		issue.Text = fmt.Sprintf("The queue's state on %s differs from that of the majority.", joinNames(outvoted))
		issue.Remedy = fmt.Sprintf("Stop %s and run `queue rejoin` there, one node at a time. "+
			"It keeps the old data in a subdirectory (docs/operations/queue-recovery.md).", joinNames(outvoted))
	}
	return []Issue{issue}
}

// compareStates compares two nodes at the latest entry for which both report a hash. ok is false if there is none, or
// if their versions differ, because those may encode the same state differently.
func compareStates(a, b Process) (isEqual, ok bool) {
	if a.Status.GetVersion() != b.Status.GetVersion() {
		return false, false
	}
	var latest uint64
	for index, hash := range a.Status.GetStateHashes() {
		if otherHash, found := b.Status.GetStateHashes()[index]; found && index > latest {
			latest = index
			isEqual = hash == otherHash
		}
	}
	return isEqual, latest > 0
}
