package notify

import "time"

// Due is the former name of [AlignedDeadline].
//
// Deprecated: Use AlignedDeadline.
func Due(d time.Duration) time.Time {
	return AlignedDeadline(d)
}
