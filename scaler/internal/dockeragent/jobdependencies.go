package dockeragent

import (
	"cmp"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
)

// partialProjectTimeout is how long `docker compose down` or `up` may take from one function of a project to the last.
// Neither leaves a sign that it is at work.
const partialProjectTimeout = 2 * time.Minute

// derivedDependencies are the functions to which the depends_on label of a job's template has led.
type derivedDependencies struct {
	label        string
	functions    []string
	partialSince time.Time // since when one of them has been missing although the project has others
}

// ofJob returns the functions that a job with these labels needs. dependsOn has the entries of its SlimFaas/DependsOn.
func (deps *dependencies) ofJob(labels map[string]string, dependsOn []string) []string {
	all := deps.graph().dependenciesOfTask(labels, dependsOn)
	key := compose.Key{Project: labels[compose.LabelProject], Service: labels[compose.LabelService]}
	entries := labels[compose.LabelDependsOn]
	// `docker compose down` leaves the job's template, whose queued runs must still wait for its dependencies.
	if last := deps.jobDependencies[key]; last != nil && last.label == entries && deps.lacksAny(last.functions) {
		if deps.hasFunctions(key.Project) {
			last.partialSince = cmp.Or(last.partialSince, time.Now())
		} else {
			last.partialSince = time.Time{}
		}
		if last.partialSince.IsZero() || time.Since(last.partialSince) < partialProjectTimeout {
			return slices.Concat(all[:len(dependsOn)], last.functions)
		}
	}
	deps.jobDependencies[key] = &derivedDependencies{label: entries, functions: all[len(dependsOn):]}
	return all
}

// lacksAny reports whether one of the functions has no container. The caller holds Driver.mu.
func (deps *dependencies) lacksAny(functions []string) bool {
	return slices.ContainsFunc(functions, func(name string) bool { return deps.graph().services[name].Spec == nil })
}

// hasFunctions reports whether a project has the container of a function. The caller holds Driver.mu.
func (deps *dependencies) hasFunctions(project string) bool {
	for key := range deps.graph().functionByService {
		if key.project == project {
			return true
		}
	}
	return false
}
