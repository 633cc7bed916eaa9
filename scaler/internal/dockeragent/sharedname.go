package dockeragent

import (
	"slices"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// closeIfAccessRulesConflict makes a function private if its rules would admit external callers to a container whose
// own rules do not. Services with the same label app are replicas of one function, and `extends` copies that label.
func (w *workload) closeIfAccessRulesConflict(primary *containerInfo, state *wire.LocalWorkload) {
	var service string
	for _, other := range w.containers {
		isOtherService := !other.state.IsClone && other.compose.Service != primary.compose.Service
		if isOtherService && other.state.Status != plan.Removing && !primary.enforcesRulesOf(other) {
			service = max(service, other.compose.Service) // the same one each time
		}
	}
	if service == "" {
		return
	}
	state.Annotations[function.AnnotationDefaultVisibility] = "Private"
	delete(state.Annotations, function.AnnotationPathsStartWithVisibility)
	if slices.ContainsFunc(primary.spec.Listen, func(port function.ListenPort) bool { return port.TCP }) {
		state.Annotations[function.AnnotationTCPAllowFrom] = "internal"
	}
	state.Warnings = append(slices.Clone(state.Warnings), "it is private, because the service "+service+
		" has the same function name as "+primary.compose.Service+" but other access rules; "+
		"give each its own label app, or the same rules")
}

// enforcesRulesOf reports whether info's labels repeat each restriction that other's labels put on external callers.
func (info *containerInfo) enforcesRulesOf(other *containerInfo) bool {
	ours, theirs := &info.spec, &other.spec
	hasPrivatePaths := theirs.DefaultVisibility == function.Private || slices.ContainsFunc(theirs.PathsStartWithVisibility,
		func(rule function.PathRule) bool { return rule.Visibility == function.Private })
	hasSamePaths := ours.DefaultVisibility == theirs.DefaultVisibility &&
		slices.Equal(ours.PathsStartWithVisibility, theirs.PathsStartWithVisibility)
	if hasPrivatePaths && !hasSamePaths {
		return false
	}
	hasSameKeys := ours.RequireKey && slices.Equal(ours.KeyHolders, theirs.KeyHolders)
	if theirs.RequireKey && !hasSameKeys {
		return false
	}
	allowFrom := other.labels[function.AnnotationTCPAllowFrom]
	return allowFrom == "" || allowFrom == info.labels[function.AnnotationTCPAllowFrom]
}
