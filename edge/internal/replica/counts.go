package replica

import "github.com/slimfaas/slimfaas/shared/wire"

// ListedCounts returns the numbers of ready and of desired replicas that users are shown. Both include the draining
// replicas that serve everybody.
func ListedCounts(record *wire.FunctionRecord) (ready, desired int) {
	serving := 0
	for _, r := range record.GetReplicas() {
		switch {
		case r.GetState() == wire.ReplicaState_REPLICA_STATE_READY:
			ready++
		case r.GetState() == wire.ReplicaState_REPLICA_STATE_DRAINING && r.GetServes():
			serving++
		}
	}
	return ready + serving, max(int(record.GetDesiredReplicas()), serving)
}
