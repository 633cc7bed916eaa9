// Package bodyrate computes read deadlines that enforce a minimum rate on request bodies. A slow body ties up
// a replica or memory for as long as it takes. The package does no I/O and reads no clock.
package bodyrate

import "time"

// MinBytesPerSecond is the lowest average rate allowed, after a grace period of one idle timeout.
const MinBytesPerSecond = 512

// Deadline returns the deadline for the next read of a body that began at start and has delivered bytesRead
// bytes so far. It is the earlier of two times: idleTimeout from now, and when the average rate would fall
// below the minimum.
func Deadline(start, now time.Time, bytesRead int64, idleTimeout time.Duration) time.Time {
	idleDeadline := now.Add(idleTimeout)
	rateDeadline := start.Add(idleTimeout + time.Duration(bytesRead/MinBytesPerSecond)*time.Second)
	if rateDeadline.Before(idleDeadline) {
		return rateDeadline
	}
	return idleDeadline
}
