package drain

import "slices"

// wrongReplicaBlocker describes what the drain must wait for if the orchestrator would stop a replica that may be
// working instead of a Stoppable one. It returns "" if the scale-down is safe.
func (d *Drain) wrongReplicaBlocker(in Input) string {
	for _, r := range in.Replicas {
		switch {
		case !r.MayBeWorking || slices.Contains(d.Stoppable, r.Victim):
		case in.StopsByOrdinal && len(in.Replicas) < in.DesiredReplicas:
			// A missing ordinal counts as a replica, so the scale-down would reach further than the victims.
			return "the missing replicas to start, or " + r.Name + " to pass its idle check"
		case in.StopsUnreadyFirst && !r.IsReady:
			return r.Name + " to become ready or to pass its idle check"
		}
	}
	return ""
}
