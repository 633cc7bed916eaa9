package dockeragent

import (
	"slices"

	"github.com/slimfaas/slimfaas/shared/function"
)

// ignoredHosts returns the host names of the functions of other Compose projects that are ignored because they have
// the same name as w. The caller holds d.mu.
func (d *Driver) ignoredHosts(w *workload) []string {
	var hosts []string
	for _, other := range d.workloads {
		if other == w || other.name != w.name {
			continue
		}
		spec, _ := function.Parse(other.name, other.annotations()) // with problems, it holds what could be read
		for _, entry := range spec.HostEntries() {
			hosts = append(hosts, entry.Host)
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}
