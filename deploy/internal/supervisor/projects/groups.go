package projects

import (
	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/function"
)

// startsThroughScaler reports whether the supervisor must leave a function's start to the scaler, which starts its
// dependencies first and knows whose turn it is in an exclusive group.
func startsThroughScaler(f manifest.Function) bool {
	return len(f.Spec.DependsOn) > 0 || f.Spec.Group != nil
}

// withoutGroupRivals returns the functions that can run together. It leaves out each function that is, or depends
// on, a member of an exclusive group of which an earlier function needs another member. A paused function does not
// claim a group.
func withoutGroupRivals(functions []manifest.Function, isPaused func(name string) bool) []manifest.Function {
	var compatible []manifest.Function
	chosen := map[function.GroupID]string{}
	for _, f := range functions {
		member, group, err := manifest.NeededMember(functions, f.Name)
		hasRival := chosen[group] != "" && chosen[group] != member
		if err != nil || hasRival || (member != "" && (isPaused(member) || isPaused(f.Name))) {
			continue
		}
		chosen[group] = member
		compatible = append(compatible, f)
	}
	return compatible
}
