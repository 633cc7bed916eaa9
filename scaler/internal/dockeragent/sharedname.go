package dockeragent

import (
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// closeIfAccessRulesConflict makes a function private if its rules would admit external callers to a container whose
// own rules do not, and untrusted if one container is. Services with the same label app are replicas of one function,
// and `extends` copies that label.
func (w *workload) closeIfAccessRulesConflict(primary *containerInfo, state *wire.LocalWorkload) {
	var service, untrustedService string
	for _, other := range w.containers {
		if other.state.IsClone || other.state.Status == plan.Removing || other.compose.Service == primary.compose.Service {
			continue
		}
		if other.spec.DefaultTrust == function.Untrusted {
			state.Annotations[function.AnnotationDefaultTrust] = "Untrusted"
			untrustedService = max(untrustedService, other.compose.Service)
		}
		if !primary.enforcesRulesOf(other) {
			service = max(service, other.compose.Service) // the same one each time
		}
	}
	if untrustedService != "" && primary.spec.DefaultTrust != function.Untrusted {
		state.DriverWarnings = append(slices.Clone(state.DriverWarnings), "it is untrusted, because the untrusted service "+
			untrustedService+" has the same function name as "+primary.compose.Service+"; "+
			"give each its own label app, or remove the unused one's container")
	}
	if service == "" {
		return
	}
	if !primary.spec.TCPOnly {
		// Unlike a private default, this also stops external events and messages, and changes no stream's visibility.
		state.Annotations[function.AnnotationPathsStartWithVisibility] = "Private:/"
	}
	if slices.ContainsFunc(primary.spec.Listen, func(port function.ListenPort) bool { return port.TCP }) {
		state.Annotations[function.AnnotationTCPAllowFrom] = "internal"
	}
	state.DriverWarnings = append(slices.Clone(state.DriverWarnings), "it is private, because the service "+service+
		" has the same function name as "+primary.compose.Service+" but other access rules; "+
		"give each its own label app or the same rules, or remove the unused one's container")
}

// enforcesRulesOf reports whether info's labels repeat each restriction that other's labels put on external callers.
func (info *containerInfo) enforcesRulesOf(other *containerInfo) bool {
	ours, theirs := &info.spec, &other.spec
	if !coversPrivatePaths(ours, theirs) || !coversKeyRule(ours, theirs) {
		return false
	}
	allowFrom := other.labels[function.AnnotationTCPAllowFrom]
	return allowFrom == "" || allowFrom == info.labels[function.AnnotationTCPAllowFrom]
}

// coversPrivatePaths reports whether each path that is private in theirs is private in ours. Rules match prefixes, so
// visibility changes only at their paths.
func coversPrivatePaths(ours, theirs *function.Specification) bool {
	if theirs.DefaultVisibility == function.Private && ours.DefaultVisibility != function.Private {
		return false
	}
	for _, rule := range slices.Concat(ours.PathsStartWithVisibility, theirs.PathsStartWithVisibility) {
		// A private rule for admin/ also covers admin, but not what else begins with it.
		for _, path := range []string{rule.Path, strings.TrimSuffix(rule.Path, "/"), rule.Path + "~"} {
			if theirs.PathVisibility(path) == function.Private && ours.PathVisibility(path) != function.Private {
				return false
			}
		}
	}
	return true
}

// coversKeyRule reports whether theirs accepts the API key, or its absence, of each caller whom ours accepts.
func coversKeyRule(ours, theirs *function.Specification) bool {
	if !theirs.RequireKey {
		return true
	}
	if len(theirs.KeyHolders) == 0 { // any key
		return ours.RequireKey
	}
	isNew := func(holder string) bool { return !slices.Contains(theirs.KeyHolders, holder) }
	return len(ours.KeyHolders) > 0 && !slices.ContainsFunc(ours.KeyHolders, isNew)
}
