package jobs

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// runAddresses holds the addresses of one job's runs, by run name. The address is empty for a run that is
// about to get one.
type runAddresses struct {
	namespace string
	addresses map[string]string
}

// addressesByJob returns the addresses of all active runs, by job name. Runs whose job is no longer
// configured are omitted.
func addressesByJob(jobs map[string]orchestrator.Job, seen map[string]orchestrator.Run) map[string]runAddresses {
	all := map[string]runAddresses{}
	for name, run := range seen {
		one, known := jobs[run.Job]
		if !known || run.Host == "" && !run.AddressPending || run.Phase.Ended() {
			continue
		}
		if all[run.Job].addresses == nil {
			all[run.Job] = runAddresses{namespace: one.Namespace, addresses: map[string]string{}}
		}
		all[run.Job].addresses[name] = run.Host
	}
	return all
}

// publishAddresses publishes the run addresses that have changed, so that edges give runs the same
// permissions as the functions in their namespace.
func (t *term) publishAddresses(
	ctx context.Context, jobs map[string]orchestrator.Job, seen map[string]orchestrator.Run,
) error {
	current := addressesByJob(jobs, seen)
	for name := range t.addresses {
		if _, ok := current[name]; !ok {
			current[name] = runAddresses{}
		}
	}
	for name, next := range current {
		if previous := t.addresses[name]; previous.namespace == next.namespace &&
			maps.Equal(previous.addresses, next.addresses) {
			continue
		}
		runs := make([]*wire.Replica, 0, len(next.addresses))
		for run, address := range next.addresses {
			state := wire.ReplicaState_REPLICA_STATE_READY
			if address == "" {
				state = wire.ReplicaState_REPLICA_STATE_STARTING
			}
			runs = append(runs, &wire.Replica{Name: run, Host: address, State: state})
		}
		slices.SortFunc(runs, func(a, b *wire.Replica) int { return cmp.Compare(a.GetName(), b.GetName()) })
		if err := t.PublishAddresses(ctx, name, next.namespace, runs); err != nil {
			return fmt.Errorf("publish run addresses of job %s: %w", name, err)
		}
		t.addresses[name] = next
		if len(next.addresses) == 0 {
			delete(t.addresses, name)
		}
	}
	return nil
}
