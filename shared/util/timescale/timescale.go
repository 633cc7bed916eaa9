// Package timescale shortens the fixed timers of the request path in an edge that is built for the differential
// suite (integration/transparency). In every other build it changes nothing, and no setting can turn it on.
package timescale

import (
	"strconv"
	"time"
)

// minScaled is the shortest result of scaling. A shorter timer would fire by accident on a busy machine.
const minScaled = 5 * time.Second

// divisorText is set by the linker: -X github.com/slimfaas/slimfaas/shared/util/timescale.divisorText=5.
var divisorText string

// divisor is 0 unless divisorText is a number.
var divisor, _ = strconv.Atoi(divisorText)

// Of returns the duration to use for a fixed timer of length d. In a released program, that is d.
func Of(d time.Duration) time.Duration { return scale(d, divisor) }

func scale(d time.Duration, divisor int) time.Duration {
	if divisor <= 1 || d <= minScaled {
		return d
	}
	return max(d/time.Duration(divisor), minScaled)
}
