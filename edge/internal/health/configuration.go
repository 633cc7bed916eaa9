package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

func checkAnnotations(in *Installation, _ time.Time) Check {
	for _, p := range in.Processes {
		list := p.Status.GetConfigWarnings()
		if list == nil {
			continue
		}
		check := Check{Summary: "all valid"}
		for _, warning := range list.GetWarnings() {
			if warning.GetNamespace() != "" {
				check.Issues = append(check.Issues, describeNamespaceWarning(warning))
				continue
			}
			name := cmp.Or(warning.GetFunction(), "Job "+warning.GetJob())
			check.Issues = append(check.Issues, Issue{
				Kind:     IgnoredAnnotation,
				Severity: Warning,
				Function: warning.GetFunction(),
				Job:      warning.GetJob(),
				Text:     name + " has a setting that is not applied as written.",
				Reason:   formatDetail("", warning.GetText()),
				Remedy:   "Correct or remove the setting. Run `slimfaas validate FILE` to check a manifest before you apply it.",
			})
		}
		if list.GetOmitted() > 0 {
			check.Unchecked = []string{fmt.Sprintf("The scaler left out %d more warnings.", list.GetOmitted())}
		}
		return check
	}
	return Check{Unchecked: []string{
		"No leading scaler reported misspelt or ignored annotations. It is down or still starting.",
	}}
}

func checkPermissions(in *Installation, _ time.Time) Check {
	scalers, unchecked := in.reporting(Scaler)
	check := Check{Unchecked: unchecked}
	reported := map[string]bool{}
	for _, scaler := range scalers {
		check.Summary = "not applicable outside Kubernetes"
		if scaler.Status.GetUsesRbac() {
			check.Summary = "no request of the scalers was denied"
		}
		for _, p := range scaler.Status.GetMissingPermissions() {
			remedy := "If the namespace was recreated or has lost the scaler's RoleBindings, apply the Helm chart or " +
				"your overlay again. Otherwise add this rule to a Role in that namespace that is bound to the scaler: "
			scope := "namespace " + p.GetNamespace()
			if p.GetNamespace() == "" {
				remedy = "Add this rule to the scaler's ClusterRole: "
				scope = "all namespaces"
			}
			text := fmt.Sprintf("The scaler was denied access to %s in %s.", p.GetResource(), scope)
			if reported[text] {
				continue
			}
			reported[text] = true
			check.Issues = append(check.Issues, Issue{
				Kind:     MissingPermission,
				Severity: Warning,
				Text:     text,
				Reason:   formatDetail("As a result, ", p.GetImpact()),
				Remedy:   remedy + p.GetRule(),
			})
		}
	}
	return check
}

// checkSecurity reports the edges' settings that are unsafe in production. An edge that only its own machine
// can reach is taken for a development stack, so its unsafe settings are only named in the summary. A trusted
// proxy makes an edge reachable even if it listens on loopback.
func checkSecurity(in *Installation, _ time.Time) Check {
	edges, unchecked := in.reporting(Edge)
	check := Check{Summary: "API keys are configured, and data and workers are restricted", Unchecked: unchecked}
	check.Issues = keyFileIssues(edges)
	check.Notes = slices.Concat(forwardedCallNotes(edges), otherAddressNotes(edges), publisherNotes(edges))
	var exposed, local nameGroups[Kind]
	var untrustedProxy string
	for _, edge := range edges {
		access, findings := edge.Status.GetAccess(), &exposed
		if access.GetLoopbackOnly() && !access.GetHasTrustedProxies() {
			findings = &local
		}
		if access.GetPublicData() && !access.GetHasApiKeys() {
			findings.add(PublicData, edge.Name)
		}
		if access.GetOpenWorkers() {
			findings.add(OpenWorkers, edge.Name)
		}
		switch {
		case access.GetHasApiKeys():
		case access.GetHasTrustedProxies() && access.GetServesOnlyFunctionHosts():
			check.Summary = "no API keys, which is safe if external callers reach only the functions' host names"
		default:
			findings.add(NoAPIKeys, edge.Name)
		}
		// An edge without a proxy needs no trusted one, and any caller can send a forwarding header to an edge
		// that has one. So this is reported only if there is a sign of a proxy and none is trusted.
		if access.GetUntrustedProxy() != "" && !access.GetHasTrustedProxies() {
			findings.add(NoTrustedProxy, edge.Name)
			untrustedProxy = access.GetUntrustedProxy()
		}
	}
	var labels []string
	for _, kind := range local.keys {
		labels = append(labels, unsafeSettings[kind].label)
	}
	if len(labels) > 0 {
		check.Summary = "loopback only; unsafe if exposed: " + strings.Join(labels, ", ")
	}
	for _, kind := range exposed.keys {
		setting := unsafeSettings[kind]
		issue := Issue{
			Kind:     kind,
			Severity: Warning,
			Text:     fmt.Sprintf(setting.textFormat, joinNames(exposed.names[kind])),
			Reason:   setting.reason,
			Remedy:   setting.remedy,
		}
		if kind == NoTrustedProxy {
			issue.Reason = fmt.Sprintf("Forwarding headers from %s were ignored. %s", untrustedProxy, issue.Reason)
		}
		check.Issues = append(check.Issues, issue)
	}
	return check
}

// unsafeSettings holds the texts for checkSecurity. The argument of textFormat is the names of the edges.
var unsafeSettings = map[Kind]struct{ label, textFormat, reason, remedy string }{
	PublicData: {
		"public data", "Data is public on %s.",
		"Anyone who can reach the edge can read, overwrite and delete everything in /data.",
		"Set EDGE_DATA_VISIBILITY=Private, or require API keys with EDGE_API_KEYS_FILE.",
	},
	OpenWorkers: {
		"open workers", "Worker registration is open on %s.",
		"Anyone who can reach the edge can register an unused function name, and receive its calls and public events.",
		"Unset EDGE_WORKERS_OPEN. Give each external worker an API key, and list its names in EDGE_WORKERS.",
	},
	NoAPIKeys: {
		"no API keys", "No API keys are configured on %s.",
		"Anyone who can reach the edge can wake functions, publish public events and start public jobs.",
		"Set EDGE_API_KEYS_FILE to a file with your callers' keys.",
	},
	NoTrustedProxy: {
		"no trusted proxy", "No trusted proxy is configured on %s.",
		"Behind an untrusted proxy, all callers appear under its address and share one caller's limits.",
		"If that address is your reverse proxy or load balancer, make it set X-Forwarded-For, " +
			"and add it to EDGE_TRUSTED_PROXIES.",
	},
}
