package dockeragent

import (
	"cmp"
	"slices"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Limits on the ambiguous names in a function's record, and on the projects listed for each.
const (
	maxAmbiguousNames    = 8
	maxAmbiguousProjects = 8
)

// findAmbiguousNames returns the DNS names that several Compose projects use on one network. Stopped containers count,
// because they may wake.
func findAmbiguousNames(services map[string]*serviceContainer) (names []wire.LocalAmbiguousName) {
	type dnsName struct{ network, name string }
	projectsByName := map[dnsName][]string{}
	for _, s := range services {
		for network, aliases := range s.aliases {
			for _, alias := range aliases {
				if key := (dnsName{network, alias}); !slices.Contains(projectsByName[key], s.Project) {
					projectsByName[key] = append(projectsByName[key], s.Project)
				}
			}
		}
	}
	for key, projects := range projectsByName {
		if len(projects) > 1 {
			slices.Sort(projects)
			name := wire.LocalAmbiguousName{Name: key.name, Network: key.network, Projects: projects}
			name.Client = findClient(services, name)
			names = append(names, name)
		}
	}
	slices.SortFunc(names, func(a, b wire.LocalAmbiguousName) int { // those with a client first
		return cmp.Or(cmp.Compare(b.Client, a.Client), cmp.Compare(a.Network, b.Network), cmp.Compare(a.Name, b.Name))
	})
	return names
}

// findClient returns a container that would expect the name to mean its own project's service, or "".
func findClient(services map[string]*serviceContainer, name wire.LocalAmbiguousName) (client string) {
	for _, s := range services {
		aliases, isAttached := s.aliases[name.Network]
		if isAttached && slices.Contains(name.Projects, s.Project) && !slices.Contains(aliases, name.Name) {
			client = max(client, s.name)
		}
	}
	return client
}

// ambiguousNamesOf returns the ambiguous names of w's project. The caller holds Driver.mu.
func (inv *inventory) ambiguousNamesOf(w *workload) (names []wire.LocalAmbiguousName) {
	for _, name := range inv.ambiguousNames {
		if len(names) < maxAmbiguousNames && slices.Contains(name.Projects, w.project) {
			name.Projects = name.Projects[:min(len(name.Projects), maxAmbiguousProjects)]
			names = append(names, name)
		}
	}
	return names
}
