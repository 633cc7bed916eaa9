package override

import (
	"iter"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// forcePrefix, followed by a function's name, is the reserved name of the override that marks that function's
	// scale override as forced.
	forcePrefix = "forced/"
	// maxMarkLag is how much later than its scale override a mark may expire.
	maxMarkLag = 5 * time.Second
)

// ForceOp returns the operation that makes a scale override skip the function's idle check. It must be run right
// after the override is stored, with the same replica count and duration.
func ForceOp(function string, replicas int32, duration time.Duration) *wire.Op {
	return setOverrideOp(forcePrefix+function, replicas, duration)
}

// ForcedFunctions returns the functions whose scale override is forced.
func ForcedFunctions(overrides []*wire.Override) (functions []string) {
	for mark, o := range marked(overrides, forcePrefix) {
		if o.GetReplicas() == mark.GetReplicas() {
			functions = append(functions, o.GetFunction())
		}
	}
	return functions
}

// marked yields the marks with a prefix, each with the scale override of its function. A mark does not apply to a later
// override, which it recognizes by the expiry time.
func marked(overrides []*wire.Override, prefix string) iter.Seq2[*wire.Override, *wire.Override] {
	return func(yield func(mark, override *wire.Override) bool) {
		for _, mark := range overrides {
			function, isMark := strings.CutPrefix(mark.GetFunction(), prefix)
			if !isMark {
				continue
			}
			for _, o := range overrides {
				lagMs := mark.GetUntilUnixMs() - o.GetUntilUnixMs()
				isItsOwn := o.GetFunction() == function && lagMs >= 0 && lagMs <= maxMarkLag.Milliseconds()
				if isItsOwn && !yield(mark, o) {
					return
				}
			}
		}
	}
}
