package health

import "slices"

// UntrustedLocalProxy is a kind of issue that only Diagnose reports.
const UntrustedLocalProxy Kind = "untrusted-local-proxy"

// localProxyIssues reports the loopback addresses that forward the requests of other machines without being trusted.
// It does so also for an edge that listens only on loopback, because such a request shows that others can reach it.
func localProxyIssues(edges []Process) (issues []Issue) {
	var addresses []string
	for _, edge := range edges {
		if address := edge.Status.GetAccess().GetUntrustedLocalProxy(); address != "" {
			addresses = append(addresses, address)
		}
	}
	slices.Sort(addresses)
	for _, address := range slices.Compact(addresses) {
		issues = append(issues, Issue{
			Kind:     UntrustedLocalProxy,
			Severity: Warning,
			Text:     "A program at " + address + " has forwarded another machine's request in the last 24 hours.",
			Reason: "It is no trusted proxy, so the request was external, and could not call private functions. " +
				"The program is either a reverse proxy, or a function that passes its caller's headers on.",
			Remedy: "For a proxy, make it set X-Forwarded-For, and add " + address + " to EDGE_TRUSTED_PROXIES. " +
				"Local programs then need SlimFaas/TcpAllowFrom: " + address + " on the TCP functions that they use. " +
				"For a function, drop X-Forwarded-For, X-Real-IP and Forwarded from its calls to SlimFaas. " +
				"That is also needed once the proxy in front of it is trusted. " +
				"Do not trust a TCP proxy or a tunnel: let it connect from 127.0.0.2, and set " +
				"EDGE_INTERNAL_CIDRS=127.0.0.1/32,::1/128.",
		})
	}
	return issues
}
