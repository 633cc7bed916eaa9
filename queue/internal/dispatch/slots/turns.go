package slots

import (
	"cmp"
	"slices"
	"time"
)

// RotationInterval is how often a turn ends if there are fewer slots than edges that want one. With n slots, an edge
// may start calls for n intervals. If turns ended together, the edge that reports fastest would never have to wait.
const RotationInterval = 250 * time.Millisecond

// Related names the other pools of a function that has both limits. A call needs a slot of the function and one of a
// replica, so independent turns might never coincide. The pools of the replicas must be planned first.
type Related struct {
	// Function is set for a replica's pool, in which an edge's turn lasts while it waits for a slot of the function.
	Function *Pool
	// Replicas is set for the function's pool, which first serves the edges that have a slot of a replica.
	Replicas []*Pool
}

func (r Related) waitsForFunctionSlot(session uint64) bool {
	return r.Function != nil && r.Function.shares[session].isWaiting()
}

func (r Related) hasReplicaSlot(session uint64) bool {
	return slices.ContainsFunc(r.Replicas, func(p *Pool) bool {
		s := p.shares[session]
		return s != nil && s.granted > 0
	})
}

// isWaiting reports whether the session wants a slot and has none. s may be nil.
func (s *share) isWaiting() bool { return s != nil && s.wanted > 0 && s.reserved == 0 }

// isScarce reports whether there are fewer slots than sessions that want one.
func (p *Pool) isScarce(limit uint32) bool {
	var contenders uint32
	for _, s := range p.shares {
		contenders += min(s.wanted, 1)
	}
	return contenders > limit
}

// serveWaiting gives one free slot to each waiting session, beginning with the one that has waited longest.
func (p *Pool) serveWaiting(limit uint32, now time.Time, related Related) {
	var preferred, others []*share
	var turn time.Duration
	for id, s := range p.shares {
		switch {
		case s.granted > 0:
			turn += RotationInterval
		case !s.isWaiting():
		case related.hasReplicaSlot(id):
			preferred = append(preferred, s)
		default:
			others = append(others, s)
		}
	}
	free := int64(limit) - int64(p.ReservedSlots())
	for _, waiting := range [][]*share{preferred, others} {
		slices.SortFunc(waiting, func(a, b *share) int { return cmp.Compare(a.ticket, b.ticket) })
		for _, s := range waiting {
			if free <= 0 {
				return
			}
			free--
			s.granted = 1
			s.reserved = 1
			turn += RotationInterval
			s.turnEndsAt = now.Add(turn)
		}
	}
}

// endTurns recalls the slots of all sessions whose turn is over, because it is unknown whose call ends first. It
// returns when the next turn ends, or zero.
func (p *Pool) endTurns(limit uint32, now time.Time, related Related) (nextAt time.Time) {
	isOverLimit := p.ReservedSlots() > uint64(limit)
	holdsUpReplicaSlot := false
	for id, s := range p.shares {
		holdsUpReplicaSlot = holdsUpReplicaSlot || (s.isWaiting() && related.hasReplicaSlot(id))
	}
	for id, s := range p.shares {
		if related.waitsForFunctionSlot(id) {
			s.turnEndsAt = now.Add(RotationInterval)
		}
		s.granted = min(s.granted, s.wanted, 1)
		isWasted := holdsUpReplicaSlot && !related.hasReplicaSlot(id)
		if isOverLimit || isWasted || !now.Before(s.turnEndsAt) {
			s.granted = 0
		}
		if s.granted > 0 && (nextAt.IsZero() || s.turnEndsAt.Before(nextAt)) {
			nextAt = s.turnEndsAt
		}
	}
	return nextAt
}
