package jobs

import (
	"fmt"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
)

// trackDependencies records how many of a queued run's dependencies exist. It returns an error if one has been removed
// while the run waited, as by `docker compose down`, which leaves the job's template. An unknown function counts as
// ready, so the run would otherwise start without it. Later runs never knew that function, and do not wait. Neither
// does any run once its job no longer lists the function, as after a rename.
func (t *leaderTerm) trackDependencies(run Run, itsJob orchestrator.Job) error {
	unknown := slices.DeleteFunc(slices.Clone(run.Spec.DependsOn), func(function string) bool {
		return len(t.DependencyWarnings(function)) == 0
	})
	// Names cannot be compared, because the name of an unknown function is resolved differently.
	if known := len(run.Spec.DependsOn) - len(unknown); known >= t.knownDependencies[run.ID] {
		t.knownDependencies[run.ID] = known
		return nil
	}
	listed := t.ResolveDependencies(itsJob.Namespace, itsJob.Configuration.DependsOn)
	unknown = slices.DeleteFunc(unknown, func(function string) bool { return !slices.Contains(listed, function) })
	if len(unknown) == 0 {
		return nil
	}
	return fmt.Errorf("it is waiting for the removed function %s; bring that back, or cancel the run",
		strings.Join(unknown, ", "))
}
