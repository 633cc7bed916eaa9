package command

import (
	"net/netip"
	"slices"

	"github.com/slimfaas/slimfaas/edge/internal/app"
)

// internalCIDRsWarning returns a warning if the configuration seems to rely on EDGE_INTERNAL_CIDRS granting
// operator permissions, as it did in earlier releases. Otherwise it returns "".
func internalCIDRsWarning(c app.Access) string {
	hasRemoteNetwork := slices.ContainsFunc(c.InternalCIDRs, func(n netip.Prefix) bool { return !n.Addr().IsLoopback() })
	if !hasRemoteNetwork || len(c.OperatorCIDRs) > 0 || c.OperatorKeysFile != "" {
		return ""
	}
	return "EDGE_INTERNAL_CIDRS lets callers call private functions, and does not make them operators any more: " +
		"/explain, /scale, /cluster, /dead-letters and the like are 404 for them. " +
		"EDGE_OPERATOR_CIDRS names the networks of operators, who ask the internal listener; " +
		"with it, or with EDGE_OPERATOR_KEYS_FILE, this warning ends"
}
