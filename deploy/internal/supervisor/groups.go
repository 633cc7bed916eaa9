package supervisor

import (
	"maps"
	"slices"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/function"
)

// startsThroughScaler reports whether the supervisor must leave a function's start to the scaler, which starts its
// dependencies first and knows whose turn it is in an exclusive group.
func startsThroughScaler(f manifest.Function) bool {
	return len(f.Spec.DependsOn) > 0 || f.Spec.Group != nil
}

// withoutGroupRivals returns the functions that can run together. It leaves out each function that is, or depends
// on, a member of an exclusive group of which an earlier function needs another member.
func withoutGroupRivals(functions []manifest.Function) (compatible []manifest.Function) {
	chosen := map[function.GroupID]string{}
	for _, f := range functions {
		needed, err := manifest.NeededMembers(functions, f.Name)
		hasRival := slices.ContainsFunc(slices.Collect(maps.Keys(needed)), func(id function.GroupID) bool {
			return chosen[id] != "" && chosen[id] != needed[id]
		})
		if err == nil && !hasRival {
			maps.Copy(chosen, needed)
			compatible = append(compatible, f)
		}
	}
	return compatible
}
