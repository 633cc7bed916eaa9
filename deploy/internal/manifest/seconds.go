package manifest

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// readSeconds reads a whole number of seconds in the given range, which may also be written as a duration
// such as 5m. It returns fallback if n is nil or invalid.
func (b *manifestBuilder) readSeconds(n *node, keyPath string, fallback, minSeconds, maxSeconds int) int {
	if n == nil {
		return fallback
	}
	seconds, ok := userinput.ParseDurationInUnits(n.text, time.Second)
	if !ok || seconds < minSeconds || seconds > maxSeconds {
		b.addProblem(n, keyPath, "must be a whole number %d–%d of seconds, or a duration such as 90s or 5m, found %s",
			minSeconds, maxSeconds, n.displayValue())
		return fallback
	}
	return seconds
}
