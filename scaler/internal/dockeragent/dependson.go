package dockeragent

import (
	"maps"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/shared/function"
)

// serviceGraph holds the dependencies between the services of all projects. The key of a function is its name.
type serviceGraph struct {
	services          map[string]function.ComposeService
	added             map[string][]string    // what depends_on adds to each function's label
	functionByService map[workloadKey]string // by project and Compose service
	functionByName    map[workloadKey]string // by project and short name
	functionByAlias   map[string]string
	deployments       *compose.Tracker
	currentEntries    map[string][]compose.Entry // those that are not remembered, with keys as services
}

// graph returns the graph of the current containers. The caller holds Driver.mu.
func (deps *dependencies) graph() *serviceGraph {
	if deps.cachedGraph != nil {
		return deps.cachedGraph
	}
	g := &serviceGraph{
		services:          map[string]function.ComposeService{},
		functionByAlias:   map[string]string{},
		functionByService: map[workloadKey]string{},
		functionByName:    map[workloadKey]string{},
		deployments:       deps.deployments.Tracker,
		currentEntries:    map[string][]compose.Entry{},
	}
	primaries := map[string]*containerInfo{}
	for name, w := range deps.inventory.workloadByName {
		g.functionByName[w.workloadKey] = name
		g.functionByAlias[deps.naming.entryOf(w).Alias()] = name
		if primary := w.primaryContainer(); primary != nil {
			primaries[name] = primary
			g.functionByService[workloadKey{w.project, primary.labels[compose.LabelService]}] = name
		}
	}
	var oneShots []string
	ownID := deps.own.identity().containerID
	for id, s := range deps.inventory.services {
		record := deps.deployments.DependsOn(s.Key)
		entries := g.parse(s.Project, record.Combined())
		for _, entry := range entries {
			if entry.IsOneShot {
				oneShots = append(oneShots, entry.Service)
			}
		}
		if len(entries) == 0 || id == ownID {
			continue
		}
		key := g.key(s.Project, s.Service)
		g.services[key] = function.ComposeService{DependsOn: compose.ServicesOf(entries)}
		g.currentEntries[key] = g.parse(s.Project, record.Label)
	}
	for name, primary := range primaries {
		spec, _ := function.Parse(primary.functionName, primary.labels)
		g.addService(g.services, name, primary.workloadKey(), primary.labels, &spec)
		g.currentEntries[name] = g.parse(primary.project, g.deployments.DependsOnOfContainer(primary.labels).Label)
	}
	for _, key := range oneShots {
		service := g.services[key]
		service.IsOneShot = true
		g.services[key] = service
	}
	g.added = function.ComposeDependencies(g.services)
	deps.cachedGraph = g
	return g
}

func (g *serviceGraph) key(project, service string) string {
	if name, isFunction := g.functionByService[workloadKey{project, service}]; isFunction {
		return name
	}
	return project + "/" + service
}

// parse returns the entries of a depends_on label, with keys as services.
func (g *serviceGraph) parse(project, label string) []compose.Entry {
	entries := compose.ParseDependsOn(label)
	for i := range entries {
		entries[i].Service = g.key(project, entries[i].Service)
	}
	return entries
}

// needsOf returns how much the service from needs each of its dependencies, by the strictest entry that names it. Like
// ComposeDependencies, it follows depends_on through the services that a wake does not start.
func (g *serviceGraph) needsOf(from string, dependencies []string) map[string]compose.Condition {
	needs := map[string]compose.Condition{from: compose.NeedsReady}
	for toVisit := []string{from}; len(toVisit) > 0; toVisit = toVisit[1:] {
		for _, entry := range g.currentEntries[toVisit[0]] {
			isStartedByWake := slices.Contains(dependencies, entry.Service) && !g.services[entry.Service].IsOneShot
			if _, isVisited := needs[entry.Service]; !isVisited && !isStartedByWake {
				toVisit = append(toVisit, entry.Service)
			}
			needs[entry.Service] = max(needs[entry.Service], entry.Condition)
		}
	}
	return needs
}

// rememberedDependencies returns the dependencies that a function has only through remembered entries.
func (g *serviceGraph) rememberedDependencies(name string) (remembered []string) {
	needs := g.needsOf(name, g.added[name])
	for _, dependency := range g.added[name] {
		if needs[dependency] == compose.NeedsRemembered {
			remembered = append(remembered, dependency)
		}
	}
	return remembered
}

// addService adds a container with these labels to services, and rewrites spec.DependsOn to keys.
func (g *serviceGraph) addService(
	services map[string]function.ComposeService, key string, from workloadKey, labels map[string]string,
	spec *function.Specification,
) {
	spec.DependsOn = g.preferProject(from, spec.DependsOn)
	for i, alias := range spec.DependsOn {
		if name, isAlias := g.functionByAlias[alias]; isAlias {
			spec.DependsOn[i] = name
		}
	}
	record := g.deployments.DependsOnOfContainer(labels)
	dependsOn := compose.ServicesOf(g.parse(from.project, record.Label))
	if record.Remembered != "" {
		// They are reached through a service of their own, because an indirect entry gives way to a direct one.
		rememberedKey := "~remembered/" + key
		remembered := compose.ServicesOf(g.parse(from.project, record.Remembered))
		services[rememberedKey] = function.ComposeService{DependsOn: remembered}
		dependsOn = append(dependsOn, rememberedKey)
	}
	services[key] = function.ComposeService{
		Spec:         spec,
		HasLabel:     function.HasDependsOn(labels),
		DependsOn:    dependsOn,
		IsRemembered: record.Remembered != "" && record.Label == "",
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
	from := workloadKey{project: labels[compose.LabelProject]}
	if g.deployments.DependsOnOfContainer(labels).IsEmpty() {
		return g.preferProject(from, labelled)
	}
	services := maps.Clone(g.services)
	g.addService(services, key, from, labels, &function.Specification{DependsOn: labelled})
	return append(g.preferProject(from, labelled), function.ComposeDependencies(services)[key]...)
}
