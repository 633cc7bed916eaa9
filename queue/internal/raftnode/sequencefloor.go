package raftnode

import "time"

const (
	// maxClockFloor bounds the floor that a wrong clock can cause. Records of data have 56 bits for an ETag, and
	// JavaScript's numbers are exact up to 53 bits.
	maxClockFloor = 1 << 52
	// fallbackJump is how far the sequence advances if the clock is not ahead of it.
	fallbackJump = 1 << 40
)

// chooseSequenceFloor returns a number above all sequence numbers that may have been issued after last and
// then lost in a restore or recovery. The floor is the time in microseconds. A queue issues less than one
// number per microsecond, so the clock stays ahead of every history, including that of an earlier restore of
// the same backup.
func chooseSequenceFloor(last uint64, now time.Time) uint64 {
	floor := uint64(min(max(now.UnixMicro(), 0), maxClockFloor)) //nolint:gosec // not negative
	if floor <= last {
		return last + fallbackJump
	}
	return floor
}

// SequenceFloor returns the number that new ETags must exceed because this node was restored or recovered, or 0.
// The floors of nodes differ, so a floor reaches the state only through the log.
func (n *Node) SequenceFloor() uint64 { return n.identity.Load().SequenceFloor }
