package health

import (
	"fmt"
	"strings"

	"github.com/slimfaas/slimfaas/shared/api/portview"
)

// FunctionPort is an edge port that a function has been granted.
type FunctionPort struct {
	Function string
	portview.Port
}

// checkTCPPorts lists the TCP ports that admit external callers. They are not issues, because an annotation
// opened each of them on purpose. ok is false if there is no TCP port at all.
func checkTCPPorts(in *Installation) (check Check, ok bool) {
	var exposed []string
	count := 0
	for _, port := range in.Ports {
		if port.Protocol != portview.TCP {
			continue
		}
		count++
		if callers := port.ExternalCallers(); callers != "" {
			exposed = append(exposed, fmt.Sprintf("%s of %s to %s", port.Port, port.Function, callers))
		}
	}
	check = Check{Name: "tcp ports", Summary: fmt.Sprintf("%d for internal callers only", count)}
	if len(exposed) > 0 {
		check.Summary = fmt.Sprintf("%d of %d exposed: %s", len(exposed), count, strings.Join(exposed, "; "))
	}
	return check, count > 0
}
