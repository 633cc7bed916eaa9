// Package bodyrate says how slowly a caller's body may come. A body that is awaited holds something: a replica, or memory. Pure.
package bodyrate

import "time"

// Slowest is how many bytes a caller must send per second, on average and after the time that a body may stand still.
const Slowest = 512

// Due is until when the next piece of a body must come that began at began and of which read bytes have come by now. idle is how long a
// body may stand still.
func Due(began, now time.Time, read int64, idle time.Duration) time.Time {
	moves, fast := now.Add(idle), began.Add(idle+time.Duration(read/Slowest)*time.Second)
	if fast.Before(moves) {
		return fast
	}
	return moves
}
