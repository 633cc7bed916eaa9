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

// callers are where the runs of one job live: addresses by the names of runs, empty ones of those that are about to have one.
type callers struct {
	namespace string
	addresses map[string]string
}

// callersOf are the jobs with runs that have an address or are about to, by name. A run whose job has no configuration any more is nobody's.
func callersOf(jobs map[string]orchestrator.Job, seen map[string]orchestrator.Run) map[string]callers {
	all := map[string]callers{}
	for name, run := range seen {
		one, known := jobs[run.Job]
		if !known || run.Host == "" && !run.Arriving || run.Phase.Ended() {
			continue
		}
		if all[run.Job].addresses == nil {
			all[run.Job] = callers{namespace: one.Namespace, addresses: map[string]string{}}
		}
		all[run.Job].addresses[name] = run.Host
	}
	return all
}

// tellCallers tells edges where runs live, where that has changed: runs may call what functions of their namespace may call.
func (t *term) tellCallers(ctx context.Context, jobs map[string]orchestrator.Job, seen map[string]orchestrator.Run) error {
	now := callersOf(jobs, seen)
	for name := range t.callers {
		if _, still := now[name]; !still {
			now[name] = callers{}
		}
	}
	for name, is := range now {
		if was := t.callers[name]; was.namespace == is.namespace && maps.Equal(was.addresses, is.addresses) {
			continue
		}
		runs := make([]*wire.Replica, 0, len(is.addresses))
		for run, address := range is.addresses {
			state := wire.ReplicaState_REPLICA_STATE_READY
			if address == "" {
				state = wire.ReplicaState_REPLICA_STATE_STARTING
			}
			runs = append(runs, &wire.Replica{Name: run, Host: address, State: state})
		}
		slices.SortFunc(runs, func(a, b *wire.Replica) int { return cmp.Compare(a.GetName(), b.GetName()) })
		if err := t.CallsFrom(ctx, name, is.namespace, runs); err != nil {
			return fmt.Errorf("tell edges where the runs of job %s live: %w", name, err)
		}
		t.callers[name] = is
		if len(is.addresses) == 0 {
			delete(t.callers, name)
		}
	}
	return nil
}
