package hold

import (
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// forcePrefix, followed by a function's name, is the reserved name of the override that marks that function's
	// scale override as forced.
	forcePrefix = "forced/"
	// maxForceLag is how much later than its scale override a mark may expire.
	maxForceLag = 5 * time.Second
)

// ForceOp returns the operation that makes a scale override skip the function's idle check. It must be run right
// after the override is stored, with the same replica count and duration.
func ForceOp(function string, replicas int32, duration time.Duration) *wire.Op {
	return setOverrideOp(forcePrefix+function, replicas, duration)
}

// ForcedFunctions returns the functions whose scale override is forced. A mark does not apply to a later override,
// which it recognizes by the replica count and the expiry time.
func ForcedFunctions(overrides []*wire.Override) (functions []string) {
	for _, mark := range overrides {
		function, isMark := strings.CutPrefix(mark.GetFunction(), forcePrefix)
		if !isMark {
			continue
		}
		for _, o := range overrides {
			lagMs := mark.GetUntilUnixMs() - o.GetUntilUnixMs()
			if o.GetFunction() == function && o.GetReplicas() == mark.GetReplicas() &&
				lagMs >= 0 && lagMs <= maxForceLag.Milliseconds() {
				functions = append(functions, function)
			}
		}
	}
	return functions
}
