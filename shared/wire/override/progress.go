package override

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Progress reports how many functions are awake after a request to wake them all. It is the response of
// /keep-awake.
type Progress struct {
	// Ready is the number of functions that have a ready replica.
	Ready   int        `json:"Ready"`
	Pending []Function `json:"Pending"` // not ready yet
	Skipped []Function `json:"Skipped"` // paused, not scaled by SlimFaas, or kept out by an exclusive group
	// Services are the Kubernetes Services that are routed through the edges, as namespace/name. They stop
	// working at an uninstall unless they get their selector back.
	Services []string `json:"Services,omitempty"`
}

// Function identifies a function that is not awake yet or was skipped, and gives the reason.
type Function struct {
	Name   string `json:"Name"`
	Wanted int    `json:"Wanted"` // the desired number of replicas
	Reason string `json:"Reason"`
}

// ProgressOf computes the progress from the function table. Workers, which are external processes that connect by
// themselves, are left out because SlimFaas cannot start them. A follower is pending until it has its replica count
// back, after which it needs nothing from SlimFaas.
func ProgressOf(records []*wire.FunctionRecord) Progress {
	p := Progress{Pending: []Function{}, Skipped: []Function{}}
	for _, record := range records {
		if record.GetDeleted() || record.GetKind() == wire.KindWorker {
			continue
		}
		if strings.HasPrefix(record.GetName(), wire.FollowersRecordPrefix) {
			for _, follower := range record.GetFollowers() {
				if follower.GetState() == wire.FollowerAsleep {
					p.Pending = append(p.Pending, Function{Name: follower.GetName(), Reason: record.GetReason()})
				}
			}
			continue
		}
		for _, port := range record.GetPorts() {
			if service, _, _ := strings.Cut(port.GetService(), ":"); service != "" {
				p.Services = append(p.Services, path.Join(record.GetNamespace(), service))
			}
		}
		f := Function{Name: record.GetName(), Wanted: int(record.GetDesiredReplicas()), Reason: record.GetReason()}
		hasReadyReplica := false
		for _, replica := range record.GetReplicas() {
			hasReadyReplica = hasReadyReplica || replica.GetState() == wire.ReplicaState_REPLICA_STATE_READY
			f.Reason = cmp.Or(replica.GetDetail(), f.Reason)
		}
		// The record's KeepAwake field is the scaler's response to the request: UNSPECIFIED if no scaler has
		// applied it, and SKIPPED if the scaler will not wake this function.
		switch {
		case record.GetKeepAwake() == wire.KeepAwake_KEEP_AWAKE_UNSPECIFIED:
			f.Reason = "no scaler is keeping it awake; check that a scaler of this release is running"
			p.Pending = append(p.Pending, f)
		case hasReadyReplica:
			p.Ready++
		case record.GetKeepAwake() == wire.KeepAwake_KEEP_AWAKE_SKIPPED:
			p.Skipped = append(p.Skipped, f)
		default:
			p.Pending = append(p.Pending, f)
		}
	}
	byName := func(a, b Function) int { return cmp.Compare(a.Name, b.Name) }
	slices.SortFunc(p.Pending, byName)
	slices.SortFunc(p.Skipped, byName)
	slices.Sort(p.Services)
	p.Services = slices.Compact(p.Services)
	return p
}
