package typed

import (
	"math"
	"strconv"
	"time"
)

// WholeUnits reads a time as a whole number of units that fits 32 bits. The text is an integer, which
// counts units, or a time as Duration reads it: with a unit of one second, 300 and 5m both give 300.
// A time that would have to be rounded, such as 1500ms, is not valid.
func WholeUnits(text string, unit time.Duration) (int, bool) {
	text = Text(text)
	if n, err := strconv.ParseInt(text, 10, 32); err == nil {
		return int(n), true
	}
	d, ok := Duration(text, 0)
	n := d / unit
	if !ok || d%unit != 0 || n < math.MinInt32 || n > math.MaxInt32 {
		return 0, false
	}
	return int(n), true
}
