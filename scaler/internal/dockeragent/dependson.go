package dockeragent

import (
	"maps"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
)

// parseDependsOn returns the services in the value of Compose's depends_on label, and those of them that must complete.
func parseDependsOn(label string) (services, oneShots []string) {
	for entry := range strings.SplitSeq(label, ",") {
		service, options, _ := strings.Cut(entry, ":")
		if service != "" {
			services = append(services, service)
		}
		if strings.HasPrefix(options, "service_completed_successfully") {
			oneShots = append(oneShots, service)
		}
	}
	return services, oneShots
}

// serviceGraph holds the dependencies between the services of all projects. The key of a function is its name.
type serviceGraph struct {
	services          map[string]function.ComposeService
	added             map[string][]string    // what depends_on adds to each function's label
	functionByService map[workloadKey]string // by project and Compose service
	functionByName    map[workloadKey]string // by project and short name
	functionByAlias   map[string]string
}

// serviceGraph returns the graph of the current containers. The caller holds d.mu.
func (d *Driver) serviceGraph() *serviceGraph {
	if d.cachedGraph != nil {
		return d.cachedGraph
	}
	g := &serviceGraph{
		services: map[string]function.ComposeService{}, functionByAlias: map[string]string{},
		functionByService: map[workloadKey]string{}, functionByName: map[workloadKey]string{},
	}
	primaries := map[string]*containerInfo{}
	for name, w := range d.workloadByName {
		g.functionByName[w.workloadKey] = name
		g.functionByAlias[d.names[w.service()].Alias()] = name
		if primary := w.primaryContainer(); primary != nil {
			primaries[name] = primary
			g.functionByService[workloadKey{w.project, primary.labels[composeService]}] = name
		}
	}
	var oneShots []string
	for id, s := range d.services {
		dependsOn, awaited := parseDependsOn(s.dependsOnLabel)
		oneShots = append(oneShots, g.keys(s.project, awaited)...)
		if len(dependsOn) > 0 && id != d.ownContainerID {
			g.services[g.key(s.project, s.service)] = function.ComposeService{DependsOn: g.keys(s.project, dependsOn)}
		}
	}
	for name, primary := range primaries {
		spec, _ := function.Parse(primary.functionName, primary.labels)
		g.services[name] = g.newService(primary.workloadKey(), primary.labels, &spec)
	}
	for _, key := range oneShots {
		service := g.services[key]
		service.IsOneShot = true
		g.services[key] = service
	}
	g.added = function.ComposeDependencies(g.services)
	d.cachedGraph = g
	return g
}

func (g *serviceGraph) key(project, service string) string {
	if name, isFunction := g.functionByService[workloadKey{project, service}]; isFunction {
		return name
	}
	return project + "/" + service
}

func (g *serviceGraph) keys(project string, services []string) (keys []string) {
	for _, service := range services {
		keys = append(keys, g.key(project, service))
	}
	return keys
}

// newService describes a container with these labels, and rewrites spec.DependsOn to keys.
func (g *serviceGraph) newService(
	from workloadKey, labels map[string]string, spec *function.Specification,
) function.ComposeService {
	spec.DependsOn = g.preferProject(from, spec.DependsOn)
	for i, alias := range spec.DependsOn {
		if name, isAlias := g.functionByAlias[alias]; isAlias {
			spec.DependsOn[i] = name
		}
	}
	dependsOn, _ := parseDependsOn(labels[composeDependsOn])
	return function.ComposeService{
		Spec: spec, HasLabel: function.HasDependsOn(labels), DependsOn: g.keys(from.project, dependsOn),
	}
}

// preferProject replaces each name that stands for another function in the project of from with that function's name.
func (g *serviceGraph) preferProject(from workloadKey, dependsOn []string) []string {
	resolved := slices.Clone(dependsOn)
	for i, name := range dependsOn {
		for _, candidate := range []string{
			g.functionByName[workloadKey{from.project, strings.ToLower(name)}],
			g.functionByService[workloadKey{from.project, name}],
		} {
			if candidate != "" && candidate != g.functionByName[from] {
				resolved[i] = candidate
				break
			}
		}
	}
	return resolved
}

// dependenciesOfTask returns the functions that a job or a one-off container needs. labelled has the entries of its
// SlimFaas/DependsOn.
func (g *serviceGraph) dependenciesOfTask(labels map[string]string, labelled []string) []string {
	const key = "~task" // sorts last, so that it takes precedence over no function's entry
	from := workloadKey{project: labels[composeProject]}
	services := maps.Clone(g.services)
	services[key] = g.newService(from, labels, &function.Specification{DependsOn: labelled})
	return append(g.preferProject(from, labelled), function.ComposeDependencies(services)[key]...)
}

// resolveDependsOn rewrites SlimFaas/DependsOn to the names of functions, and adds those of Compose's depends_on. The
// caller holds d.mu.
func (d *Driver) resolveDependsOn(w *workload, annotations map[string]string) {
	g := d.serviceGraph()
	spec, _ := function.Parse(w.name, annotations)
	resolved := append(g.preferProject(w.workloadKey, spec.DependsOn), g.added[w.functionName]...)
	if !slices.Equal(resolved, spec.DependsOn) {
		annotations[function.AnnotationDependsOn] = strings.Join(resolved, ",")
	}
}

// dependentFunctions returns the other functions that depend on w directly. The caller holds d.mu.
func (d *Driver) dependentFunctions(w *workload) (dependents []*workload) {
	g := d.serviceGraph()
	for name, other := range d.workloadByName {
		primary := other.primaryContainer()
		spec := g.services[name].Spec
		if other == w || primary == nil || spec == nil {
			continue
		}
		usesItsNetwork := primary.networkOwner != nil && d.workloadByContainer[primary.networkOwner.ID] == w
		if usesItsNetwork || slices.Contains(slices.Concat(spec.DependsOn, g.added[name]), w.functionName) {
			dependents = append(dependents, other)
		}
	}
	return dependents
}

// republishAll publishes all functions and jobs again after a service was added, renamed or removed, because they may
// depend on it, or it on them. The caller holds d.mu.
func (d *Driver) republishAll() {
	d.cachedGraph = nil
	for _, w := range d.workloads {
		d.publishWorkload(w)
	}
	d.runs.functionsChanged.Send()
}
