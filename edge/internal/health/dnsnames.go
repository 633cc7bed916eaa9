package health

import (
	"fmt"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// checkDNSNames reports the names that several Compose projects use on one network, if a container of these projects
// can look them up there. The usual layout, with only each project's app on a proxy's network, is no problem.
func checkDNSNames(names []*wire.AmbiguousName) Check {
	check := Check{Name: "dns names", Summary: "no container is likely to look up a shared name"}
	isReported := map[string]bool{}
	for _, name := range names {
		fact := fmt.Sprintf("The projects %s share the DNS name %s on the network %s.",
			joinNames(name.GetProjects()), name.GetName(), name.GetNetwork())
		if name.GetClient() == "" || isReported[fact] {
			continue
		}
		isReported[fact] = true
		check.Issues = append(check.Issues, Issue{
			Kind:     AmbiguousDNSName,
			Severity: Warning,
			Text:     fact,
			Reason:   fmt.Sprintf("If %s connects to %s, it may reach another project.", name.GetClient(), name.GetName()),
			Remedy: fmt.Sprintf("Take databases and other dependencies off %s: they need no network in common with "+
				"SlimFaas. Give the services that must stay there unique names.", name.GetNetwork()),
		})
	}
	return check
}
