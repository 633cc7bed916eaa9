package validate

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/slimfaas/slimfaas/shared/function"
)

// checkComposeHosts warns about each entry of SlimFaas/Host that two functions claim, as when extends copies the labels
// of a web service to its worker.
func (r *Report) checkComposeHosts(p *composeProject) {
	claimants := map[function.HostPath][]string{}
	for _, name := range slices.Sorted(maps.Keys(p.services)) {
		spec := p.services[name].Spec
		if spec == nil {
			continue
		}
		for _, entry := range spec.HostEntries() {
			i := slices.IndexFunc(claimants[entry], func(other string) bool { return p.areRivals(name, other) })
			if i >= 0 {
				r.addWarning(p.field(name, "labels").Line, name, fmt.Sprintf("%s: %s also claims %s, and either may get its "+
					`requests; remove the label from one, or set it to "" if extends has copied it`,
					function.AnnotationHost, claimants[entry][i], entry))
			}
			claimants[entry] = append(claimants[entry], name)
		}
	}
}

// areRivals reports whether two services are different functions of one installation, and can be started together.
func (p *composeProject) areRivals(a, b string) bool {
	const namespaceLabel = "SlimFaas/Namespace"
	namespaceOf := func(service string) string { return cmp.Or(p.labels(service)[namespaceLabel], "default") }
	if p.functionName(a) == p.functionName(b) || namespaceOf(a) != namespaceOf(b) {
		return false
	}
	ours, theirs := keysOf(p.field(a, "profiles")), keysOf(p.field(b, "profiles"))
	if len(ours) == 0 || len(theirs) == 0 { // a service without a profile starts with every profile
		return true
	}
	return slices.ContainsFunc(ours, func(profile string) bool { return slices.Contains(theirs, profile) })
}
