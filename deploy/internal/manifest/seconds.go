package manifest

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/typed"
)

// readSeconds reads a whole number of seconds between low and high, which may also be written as a duration
// such as 5m.
func (r *reader) readSeconds(n *node, key string, fallback, low, high int) int {
	if n == nil {
		return fallback
	}
	seconds, ok := typed.WholeUnits(n.text, time.Second)
	if !ok || seconds < low || seconds > high {
		r.addProblem(n, key, "must be a whole number %d–%d of seconds, or a time such as 90s or 5m, found %s",
			low, high, n.displayValue())
		return fallback
	}
	return seconds
}
