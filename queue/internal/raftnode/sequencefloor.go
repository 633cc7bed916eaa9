package raftnode

import "time"

const (
	// maxSequenceFloor caps the sequence floor (the number that new sequence numbers must exceed) that
	// chooseSequenceFloor derives from the clock, in case the clock is far ahead. Sequence numbers serve as
	// the ETags of stored data: a record has 56 bits for one, and JavaScript clients represent only 53 bits
	// exactly.
	maxSequenceFloor = 1 << 52
	// fallbackSequenceJump is how far the sequence advances if the clock is not ahead of it.
	fallbackSequenceJump = 1 << 40
)

// chooseSequenceFloor returns a number above all sequence numbers that may have been issued after
// lastSequence and then lost, because the cluster was restored from a backup or recovered from one surviving
// node. No ETag is then issued twice. The floor is the current time in microseconds. A queue issues less than
// one number per microsecond, so the floor exceeds every number issued so far, even those issued after an
// earlier restore of the same backup.
func chooseSequenceFloor(lastSequence uint64, now time.Time) uint64 {
	floor := clockFloor(now)
	if floor <= lastSequence {
		return lastSequence + fallbackSequenceJump
	}
	return floor
}

// clockFloor returns the time in Unix microseconds, limited to maxSequenceFloor.
func clockFloor(now time.Time) uint64 { return uint64(min(max(now.UnixMicro(), 0), maxSequenceFloor)) }

// SequenceFloor returns the number that new ETags must exceed because this node was restored or recovered, or
// 0. Each node computes its own floor from its clock, so a floor must not be applied to the replicated state
// directly; it has to be proposed as a log entry.
func (n *Node) SequenceFloor() uint64 { return n.identity.Load().SequenceFloor }
