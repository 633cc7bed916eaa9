package manifest

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/typed"
)

// wholeSeconds reads a number of seconds from low to high, which may also be written as a time such as 5m.
func (r *reader) wholeSeconds(n *node, key string, absent, low, high int) int {
	if n == nil {
		return absent
	}
	seconds, ok := typed.WholeUnits(n.text, time.Second)
	if !ok || seconds < low || seconds > high {
		r.fail(n, key, "must be a whole number %d–%d of seconds, or a time such as 90s or 5m, found %s", low, high, n.show())
		return absent
	}
	return seconds
}
