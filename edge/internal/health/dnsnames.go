package health

import (
	"fmt"
	"strings"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// checkDNSNames reports the names that several Compose projects use on one network. A name that no container of these
// projects can look up there is only mentioned: that is the usual layout, with each project's app on a proxy's network.
func checkDNSNames(names []*wire.AmbiguousName) Check {
	check := Check{Name: "dns names"}
	var unused []string
	isReported := map[string]bool{}
	for _, name := range names {
		fact := fmt.Sprintf("projects %s share the DNS name %s on the network %s",
			joinNames(name.GetProjects()), name.GetName(), name.GetNetwork())
		switch {
		case isReported[fact]:
		case name.GetClient() == "":
			unused = append(unused, fact+", so do not connect to that name there")
		default:
			check.Issues = append(check.Issues, Issue{
				Kind: AmbiguousDNSName, Severity: Warning, Text: "The " + fact + ".",
				Reason: fmt.Sprintf("If %s connects to %s, it may reach another project.", name.GetClient(), name.GetName()),
				Remedy: fmt.Sprintf("Take databases and other dependencies off %s: they need no network in common with "+
					"SlimFaas. Give the services that must stay there unique names.", name.GetNetwork()),
			})
		}
		isReported[fact] = true
	}
	check.Summary = strings.Join(unused, "; ")
	return check
}
