package jobapi

import (
	"cmp"
	"context"
	"crypto/sha256"
	"slices"

	jobfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A stored name belongs to one namespace forever (see wire.JobBinding), so no change of the catalog can hand a run or a
// schedule to another namespace.

// unknownNamespace holds what an older release stored for a job that no longer exists. Kubernetes allows no such name.
const unknownNamespace = "_unknown"

// admitCatalog gives the jobs and schedules that a scaler publishes their stored names.
func (s *Service) admitCatalog(ctx context.Context, catalog *wire.JobConfigure) error {
	namespaces := catalog.GetNamespaces()
	err := s.readJobs(ctx, func(state *jobfsm.State) {
		catalog.Binding = state.Config().GetBinding()
		if catalog.GetBinding() == nil && namespaces != nil {
			catalog.Binding = newBinding(state, catalog)
		}
	})
	catalog.Namespaces = nil
	if err != nil || catalog.GetBinding() == nil {
		return err
	}
	if namespaces != nil { // a backup may have been restored into another namespace
		catalog.Binding = &wire.JobBinding{OwnNamespace: namespaces.GetOwn(), Names: catalog.GetBinding().GetNames()}
	}
	catalog.Jobs = append(catalog.Jobs, namespaces.GetJobs()...)
	catalog.Schedules = append(catalog.Schedules, namespaces.GetSchedules()...)
	storedNames := map[string]string{}
	for _, config := range catalog.GetJobs() {
		name := job.StoredName(catalog.GetBinding(), config.GetName(), config.GetNamespace())
		storedNames[config.GetName()] = name
		config.Name = name
	}
	slices.SortFunc(catalog.GetJobs(), func(a, b *wire.JobConfiguration) int {
		return cmp.Or(cmp.Compare(job.ShortName(a.GetName()), job.ShortName(b.GetName())),
			cmp.Compare(a.GetNamespace(), b.GetNamespace()))
	})
	for _, schedule := range catalog.GetSchedules() {
		schedule.Job = storedNames[schedule.GetJob()]
		if isQualified(schedule.GetJob()) { // scalers derive the ID from the short name
			id := sha256.Sum256(append([]byte(schedule.GetJob()+"\x00"), schedule.GetId()...))
			schedule.Id = id[:16]
		}
	}
	return nil
}

// newBinding binds each name to the job that has had it so far, or else to the one that has it in the next catalog.
func newBinding(state *jobfsm.State, next *wire.JobConfigure) *wire.JobBinding {
	owners := map[string]string{}
	ownerOfRemovedJobs := cmp.Or(next.GetNamespaces().GetOnly(), unknownNamespace)
	for name, j := range state.Jobs() {
		if j.UnfinishedCount()+len(j.Finished) > 0 {
			owners[name] = ownerOfRemovedJobs
		}
	}
	for _, schedule := range state.Schedules() {
		owners[schedule.GetJob()] = ownerOfRemovedJobs
	}
	for _, config := range slices.Concat(next.GetJobs(), state.Config().GetJobs()) {
		owners[config.GetName()] = config.GetNamespace()
	}
	binding := &wire.JobBinding{OwnNamespace: next.GetNamespaces().GetOwn()}
	for name, namespace := range owners {
		if !isQualified(name) && namespace != binding.GetOwnNamespace() {
			binding.Names = append(binding.Names, job.QualifiedName(name, namespace))
		}
	}
	slices.Sort(binding.GetNames())
	return binding
}

// checkKeyNamespace refuses schedules whose idempotency key could replace those of another namespace.
func checkKeyNamespace(
	catalog *wire.JobConfigure, requestedName, storedName string, existing []*wire.JobSchedule,
) (refusal *wire.OpResult) {
	if isQualified(storedName) && !isQualified(requestedName) { // the key was not hashed with JobMatch.KeyName
		return refusalf(wire.Code_CODE_UNAVAILABLE,
			"the edge did not apply the Idempotency-Key to the job's namespace; retry, and upgrade all edges")
	}
	for _, schedule := range existing {
		if job.NamespaceOf(catalog.GetBinding(), schedule.GetJob()) != job.NamespaceOf(catalog.GetBinding(), storedName) {
			return refusalf(wire.Code_CODE_CONFLICT, "the Idempotency-Key is in use for another job; choose a new key")
		}
	}
	return nil
}
