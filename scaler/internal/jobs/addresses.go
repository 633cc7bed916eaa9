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
func addressesByJob(
	jobs map[string]orchestrator.Job, observedRuns map[string]orchestrator.Run,
) map[string]runAddresses {
	byJob := map[string]runAddresses{}
	for name, run := range observedRuns {
		job, isConfigured := jobs[run.Job]
		if !isConfigured || run.Host == "" && !run.AddressPending || run.Phase.IsTerminal() {
			continue
		}
		if byJob[run.Job].addresses == nil {
			byJob[run.Job] = runAddresses{namespace: job.Namespace, addresses: map[string]string{}}
		}
		byJob[run.Job].addresses[name] = run.Host
	}
	return byJob
}

// publishAddresses publishes the run addresses that have changed, so that edges treat the runs as internal
// callers, which may call the private functions of their namespace.
func (t *leaderTerm) publishAddresses(
	ctx context.Context, jobs map[string]orchestrator.Job, observedRuns map[string]orchestrator.Run,
) error {
	current := addressesByJob(jobs, observedRuns)
	for name := range t.publishedAddresses {
		if _, ok := current[name]; !ok {
			current[name] = runAddresses{}
		}
	}
	for name, latest := range current {
		if previous := t.publishedAddresses[name]; previous.namespace == latest.namespace &&
			maps.Equal(previous.addresses, latest.addresses) {
			continue
		}
		runs := make([]*wire.Replica, 0, len(latest.addresses))
		for run, address := range latest.addresses {
			state := wire.ReplicaState_REPLICA_STATE_READY
			if address == "" {
				state = wire.ReplicaState_REPLICA_STATE_STARTING
			}
			runs = append(runs, &wire.Replica{Name: run, Host: address, State: state})
		}
		slices.SortFunc(runs, func(a, b *wire.Replica) int { return cmp.Compare(a.GetName(), b.GetName()) })
		if err := t.PublishAddresses(ctx, name, latest.namespace, runs); err != nil {
			return fmt.Errorf("publish run addresses of job %s: %w", name, err)
		}
		t.publishedAddresses[name] = latest
		if len(latest.addresses) == 0 {
			delete(t.publishedAddresses, name)
		}
	}
	return nil
}
