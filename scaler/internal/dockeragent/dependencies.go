package dockeragent

import (
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/function"
)

// dependencies knows which functions, jobs and other services need a function. Driver.mu guards it.
type dependencies struct {
	namespace   string
	own         *ownContainer
	inventory   *inventory
	naming      *naming
	deployments *deployments

	cachedGraph     *serviceGraph                        // nil if it is outdated
	lenientJobs     map[string][]string                  // by function: the jobs that do not wait for it if it has failed
	jobDependencies map[compose.Key]*derivedDependencies // by job
}

// invalidateGraph must follow a change of the containers, their names or their depends_on.
func (deps *dependencies) invalidateGraph() { deps.cachedGraph = nil }

// resolveDependsOn rewrites SlimFaas/DependsOn to the names of functions, and adds those of Compose's depends_on. The
// caller holds Driver.mu.
func (deps *dependencies) resolveDependsOn(w *workload, annotations map[string]string) {
	g := deps.graph()
	spec, _ := function.Parse(w.name, annotations)
	resolved := append(g.preferProject(w.workloadKey, spec.DependsOn), g.added[w.functionName]...)
	if !slices.Equal(resolved, spec.DependsOn) {
		annotations[function.AnnotationDependsOn] = strings.Join(resolved, ",")
	}
}

// dependentFunctions returns the other functions that depend on w directly. The caller holds Driver.mu.
func (deps *dependencies) dependentFunctions(w *workload) (dependents []*workload) {
	g := deps.graph()
	for name, other := range deps.inventory.workloadByName {
		primary := other.primaryContainer()
		spec := g.services[name].Spec
		if other == w || primary == nil || spec == nil {
			continue
		}
		usesItsNetwork := primary.networkOwner != nil && deps.inventory.workloadByContainer[primary.networkOwner.ID] == w
		if usesItsNetwork || slices.Contains(slices.Concat(spec.DependsOn, g.added[name]), w.functionName) {
			dependents = append(dependents, other)
		}
	}
	return dependents
}

// directDependencies returns the services that s uses without waking them. The caller holds Driver.mu.
func (deps *dependencies) directDependencies(s *serviceContainer) []string {
	if !s.IsDirectClient {
		return nil
	}
	return compose.ServicesOf(deps.deployments.DependsOn(s.Key).Entries())
}

// dependentServices returns the services that name w in depends_on and are not functions. The caller holds Driver.mu.
func (deps *dependencies) dependentServices(w *workload, onlyRunning bool) (names []string) {
	primary := w.primaryContainer()
	for _, s := range deps.inventory.services {
		isRunning := s.state == container.StateRunning || s.state == container.StateRestarting
		if s.Project == w.project && (isRunning || !onlyRunning) &&
			slices.Contains(deps.directDependencies(s), primary.labels[compose.LabelService]) {
			names = append(names, s.Service)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// dependentWarnings returns a warning for each service that depends on w and would break while it sleeps. The
// caller holds Driver.mu.
func (deps *dependencies) dependentWarnings(w *workload) (warnings []string) {
	primary := w.primaryContainer()
	if primary == nil || primary.unreachable != "" { // such a service keeps an unreachable function awake
		return nil
	}
	for _, service := range deps.dependentServices(w, false) {
		keepsItAwake := deps.inventory.isSidecarOf(w, service) && !primary.pausesToSleep()
		if !deps.deployments.IsOneShot(compose.Key{Project: w.project, Service: service}) && !keepsItAwake {
			warnings = append(warnings, function.DependentServiceWarning(service))
		}
	}
	if len(warnings) == 0 {
		return nil
	}
	spec, _ := function.Parse(w.name, primary.labels)
	if spec.ReplicasMin > 0 || len(spec.Listen) > 0 { // with a port on the edge, connections can wake it
		return nil
	}
	return warnings
}

// isNeededByOneOff reports whether a container of `docker compose run` keeps w awake.
func (deps *dependencies) isNeededByOneOff(w *workload, now time.Time) bool {
	for _, s := range deps.inventory.services {
		isRunning := s.oneOff != nil && s.oneOff.state.Status == plan.Running
		if isRunning && now.Sub(s.oneOff.state.StartedAt) < compose.MaxTaskDuration && deps.oneOffDependsOn(s.oneOff, w) {
			return true
		}
	}
	return false
}

// oneOffDependsOn reports whether a container of `docker compose run` names w in depends_on or SlimFaas/DependsOn.
// The caller holds Driver.mu.
func (deps *dependencies) oneOffDependsOn(oneOff *containerInfo, w *workload) bool {
	var spec function.Specification
	if oneOff.namespace == deps.namespace {
		spec, _ = function.Parse(oneOff.functionName, oneOff.annotations())
	}
	// Compose has started what depends_on names, even if the label is empty.
	labels := map[string]string{
		compose.LabelProject:   oneOff.project,
		compose.LabelDependsOn: oneOff.labels[compose.LabelDependsOn],
	}
	dependencies := deps.graph().dependenciesOfTask(labels, spec.DependsOn)
	return slices.Contains(dependencies, w.functionName) || slices.Contains(dependencies, deps.naming.entryOf(w).Alias())
}
