package command

import (
	"net/netip"
	"slices"

	"github.com/slimfaas/slimfaas/edge/internal/app"
)

// internalCIDRsWarning returns a warning if the configuration seems to rely on EDGE_INTERNAL_CIDRS granting
// operator permissions, which it does not. Otherwise it returns "".
func internalCIDRsWarning(c app.Access) string {
	hasRemoteNetwork := slices.ContainsFunc(c.InternalCIDRs, func(n netip.Prefix) bool { return !n.Addr().IsLoopback() })
	if !hasRemoteNetwork || len(c.OperatorCIDRs) > 0 || c.OperatorKeysFile != "" {
		return ""
	}
	return "EDGE_INTERNAL_CIDRS lets callers call private functions, but no longer makes them operators: they get 404 " +
		"from /explain, /scale, /cluster, /dead-letters and the other operator routes. To grant operator access on the " +
		"internal listener and silence this warning, set EDGE_OPERATOR_CIDRS or EDGE_OPERATOR_KEYS_FILE"
}
