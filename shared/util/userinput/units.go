package userinput

import (
	"math"
	"strconv"
	"time"
)

// ParseDurationInUnits parses a duration that a user typed in (hence the package's name), and returns it as a
// 32-bit number of units. The text is either an integer, which counts units, or a duration as for Duration:
// with a unit of one second, both 300 and 5m yield 300. A duration that would have to be rounded, such as
// 1500ms, is invalid.
func ParseDurationInUnits(text string, unit time.Duration) (int, bool) {
	text = Unquote(text)
	if n, err := strconv.ParseInt(text, 10, 32); err == nil {
		return int(n), true
	}
	// Duration's second argument is the unit of a number that has none. Passing 0 rejects a bare fraction,
	// such as 1.5.
	d, ok := Duration(text, 0)
	n := d / unit
	if !ok || d%unit != 0 || n < math.MinInt32 || n > math.MaxInt32 {
		return 0, false
	}
	return int(n), true
}
