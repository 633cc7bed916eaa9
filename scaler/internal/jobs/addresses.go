package jobs

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// runAddresses holds one job's runs that have an address or are about to get one, sorted by name.
type runAddresses struct {
	namespace string
	runs      []*wire.Replica
}

// addressesByJob returns the addresses of all runs that have not exited, by job name. The runs of a job that is no
// longer configured keep the namespace under which they were published, and are omitted if there is none.
func (t *leaderTerm) addressesByJob(
	jobs map[string]orchestrator.Job, observedRuns map[string]orchestrator.Run,
) map[string]runAddresses {
	byJob := map[string]runAddresses{}
	for _, name := range slices.Sorted(maps.Keys(observedRuns)) {
		run := observedRuns[name]
		job, isConfigured := jobs[run.Job]
		published, wasPublished := t.publishedAddresses[run.Job]
		namespace := cmp.Or(job.Namespace, published.namespace)
		if run.Namespace != "" && run.Namespace != namespace {
			continue // a label names the job, and must not grant the permissions of another namespace
		}
		if replica := runAsReplica(&run); replica != nil && (isConfigured || wasPublished) {
			byJob[run.Job] = runAddresses{namespace: namespace, runs: append(byJob[run.Job].runs, replica)}
		}
	}
	return byJob
}

// runAsReplica converts a run to its form in the function table, or returns nil if it cannot be a caller.
func runAsReplica(run *orchestrator.Run) *wire.Replica {
	replica := &wire.Replica{Name: run.Name, Host: run.Host, Identity: publisher.BuildIdentity(run.Identity)}
	switch isActive := !run.Phase.IsTerminal(); {
	case isActive && run.Host != "":
		replica.State = wire.ReplicaState_REPLICA_STATE_READY
	case isActive && run.AddressPending:
		replica.State = wire.ReplicaState_REPLICA_STATE_STARTING
	case !run.Identity.IsEmpty(): // a Job can fail or be deleted before its pods have stopped
		replica.State = wire.ReplicaState_REPLICA_STATE_GONE
	default:
		return nil
	}
	return replica
}

// publishAddresses publishes the run addresses that have changed, so that edges treat the runs as internal
// callers, which may call the private functions of their namespace.
func (t *leaderTerm) publishAddresses(
	ctx context.Context, jobs map[string]orchestrator.Job, observedRuns map[string]orchestrator.Run,
) error {
	if t.publishedAddresses == nil {
		t.publishedAddresses = t.inheritedAddresses()
	}
	current := t.addressesByJob(jobs, observedRuns)
	// Withdrawals come last, because the previous leader may have published the same runs under another name.
	names := slices.Collect(maps.Keys(current))
	for name := range t.publishedAddresses {
		if _, ok := current[name]; !ok {
			names = append(names, name)
		}
	}
	for _, name := range names {
		latest := current[name]
		if previous := t.publishedAddresses[name]; len(latest.runs) > 0 && previous.namespace == latest.namespace &&
			slices.EqualFunc(previous.runs, latest.runs, func(a, b *wire.Replica) bool { return proto.Equal(a, b) }) {
			continue
		}
		if err := t.PublishAddresses(ctx, name, latest.namespace, latest.runs); err != nil {
			return fmt.Errorf("publish run addresses of job %s: %w", name, err)
		}
		t.publishedAddresses[name] = latest
		if len(latest.runs) == 0 {
			delete(t.publishedAddresses, name)
		}
	}
	return nil
}

// inheritedAddresses returns the jobs whose records come from the previous leader, and must be replaced or withdrawn.
func (t *leaderTerm) inheritedAddresses() map[string]runAddresses {
	inherited := map[string]runAddresses{}
	if t.PublishedJobs != nil {
		for name, namespace := range t.PublishedJobs() {
			inherited[name] = runAddresses{namespace: namespace}
		}
	}
	return inherited
}
