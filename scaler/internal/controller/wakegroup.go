package controller

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/function"
)

// wakeGroupState is what the leader remembers about a member of a wake group.
type wakeGroupState struct {
	hadReplicas bool      // in the last pass
	ranUntil    time.Time // the latest time at which it may have had a replica
	sharedWakes decide.SharedWakes
}

// addWakeGroupInputs completes the inputs of the members of wake groups.
func (t *leaderTerm) addWakeGroupInputs(now time.Time, workloads *workload.Snapshot, inputs []*decide.Function) {
	groups := map[function.GroupID][]*decide.Function{}
	for _, f := range inputs {
		if f.Spec.WakeGroup == "" {
			continue
		}
		f.Namespace = workloads.Functions[f.Name].Namespace
		groups[f.WakeGroupID()] = append(groups[f.WakeGroupID()], f)
		st := &t.states[f.Name].wakeGroup
		if st.hadReplicas || f.ExistingReplicas > 0 {
			st.ranUntil = now
		}
		st.hadReplicas = f.ExistingReplicas > 0
	}
	for _, members := range groups {
		for _, f := range members {
			if slices.ContainsFunc(workloads.Functions[f.Name].Ports, func(p workload.Port) bool { return p.TCP }) {
				f.SharedActivity = t.sharedActivity(f, members)
			}
		}
	}
}

// sharedActivity returns what f, which has a TCP port, shares with the members of its wake group.
func (t *leaderTerm) sharedActivity(f *decide.Function, members []*decide.Function) *decide.SharedActivity {
	var peersRanUntil time.Time
	for _, peer := range members {
		canSleep := peer.Spec.ReplicasMin == 0 && !peer.ExternallyManaged
		if peer != f && canSleep {
			peersRanUntil = maxTime(peersRanUntil, t.states[peer.Name].wakeGroup.ranUntil)
		}
	}
	return &decide.SharedActivity{
		LastRequestAt: t.EdgeLoads.LastRequestAt(f.Name),
		LastWakeAt:    t.states[f.Name].wakeGroup.sharedWakes.Observe(f.LastWakeRequestAt, peersRanUntil),
	}
}
