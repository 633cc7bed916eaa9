// Package slots divides the concurrency limit of a function's sync calls (requests whose caller waits for the
// response) among the edges (the proxy processes). A slot is the permission to run one call at a time, and an
// edge is identified by the ID of its session with the queue. A Pool takes the edges' reports and the current
// time, and returns the number of slots that each edge may use. It has no side effects and is not replicated:
// after a change of the queue's leader, the edges report the slots that they hold.
//
// An edge uses its slots without asking. A slot moves to another edge only after its holder has reported that
// it no longer uses it, so the limit holds even if messages are lost or delayed.
package slots

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"
)

// Pool tracks how one concurrency limit, of a function or of a replica, is divided among edge sessions. The
// zero value is an empty pool.
type Pool struct {
	// shares is keyed by session ID.
	shares     map[uint64]*share
	lastTicket uint64
}

// share is the state of one session in a Pool.
type share struct {
	granted  uint32 // slots that the session was last told it may use
	reserved uint32 // slots that it may still be using; at least granted
	wanted   uint32 // slots that it could use now
	version  uint64 // version of the grant message that set granted; 0 if granted came from a report

	ticket     uint64 // its place in the line, while it waits for a slot
	turnEndsAt time.Time
}

// RecordReport records a session's report. held is the number of slots that the edge has not given up,
// whether busy or idle. wanted is the number that it could use now. appliedVersion is the version (see Plan)
// of the last Grant that it had applied when it sent the report.
func (p *Pool) RecordReport(session uint64, held, wanted uint32, appliedVersion uint64) {
	if p.shares == nil {
		p.shares = map[uint64]*share{}
	}
	s := p.shares[session]
	if s == nil {
		s = &share{}
		p.shares[session] = s
	}
	if !s.isWaiting() {
		p.lastTicket++
		s.ticket = p.lastTicket
	}
	s.wanted = wanted
	if appliedVersion < s.version {
		return // the report predates the latest grant
	}
	s.reserved = held
	s.granted = min(s.granted, held)
	if s.version == 0 {
		s.granted = held // the session already had these slots before a leader change or a reconnect
	}
	s.removeIfUnused(p, session)
}

// ResetShare is like RecordReport for a session that has just connected. Grants from its previous connection
// that it does not report are considered lost.
func (p *Pool) ResetShare(session uint64, held, wanted uint32) {
	delete(p.shares, session)
	p.RecordReport(session, held, wanted, 0)
}

// RemoveSession frees the share of a session.
func (p *Pool) RemoveSession(session uint64) { delete(p.shares, session) }

// IsEmpty reports whether no session holds or wants a slot.
func (p *Pool) IsEmpty() bool { return len(p.shares) == 0 }

func (s *share) removeIfUnused(p *Pool, session uint64) {
	if s.reserved == 0 && s.wanted == 0 && s.granted == 0 {
		delete(p.shares, session)
	}
}

// Grant tells a session how many slots it may use from now on.
type Grant struct {
	Session uint64
	Slots   uint32
}

// Plan divides limit among the sessions by max-min fairness, and returns a Grant for each session whose share
// changes. Slots that no other session wants stay where they are. If there are fewer slots than sessions that want
// one, the sessions take turns.
//
// version is an increasing number that the caller sends with the grants. Edges echo it in their reports, so
// that RecordReport can recognize an outdated report. nextPlanAt is when Plan must be called again even if no
// report arrives, or zero if that is not necessary.
func (p *Pool) Plan(
	limit uint32, now time.Time, version uint64, related Related,
) (grants []Grant, nextPlanAt time.Time) {
	sessionIDs := slices.Sorted(maps.Keys(p.shares))
	previouslyGranted := make([]uint32, len(sessionIDs))
	for i, id := range sessionIDs {
		previouslyGranted[i] = p.shares[id].granted
	}
	p.serveWaiting(limit, now, related)
	if p.isScarce(limit) {
		nextPlanAt = p.endTurns(limit, now, related)
	} else {
		p.rebalance(sessionIDs, limit)
	}
	for i, id := range sessionIDs {
		if s := p.shares[id]; s.granted != previouslyGranted[i] {
			s.version = version
			grants = append(grants, Grant{id, s.granted})
		}
	}
	return grants, nextPlanAt
}

// rebalance moves the sessions towards their fair shares.
func (p *Pool) rebalance(sessionIDs []uint64, limit uint32) {
	targets := p.fairShares(sessionIDs, limit)
	totalReserved, totalGranted, totalDeficit := int64(0), int64(0), int64(0)
	for i, id := range sessionIDs {
		s := p.shares[id]
		totalReserved += int64(s.reserved)
		totalGranted += int64(s.granted)
		totalDeficit += max(0, int64(targets[i])-int64(s.granted))
	}
	byDeficit := make([]int, len(sessionIDs)) // largest deficit first, largest surplus last
	deficit := func(i int) int64 { return int64(targets[i]) - int64(p.shares[sessionIDs[i]].granted) }
	for i := range byDeficit {
		byDeficit[i] = i
	}
	slices.SortStableFunc(byDeficit, func(a, b int) int { return cmp.Compare(deficit(b), deficit(a)) })

	freeSlots := int64(limit) - totalReserved
	for _, i := range byDeficit {
		s, extraSlots := p.shares[sessionIDs[i]], deficit(i)
		if extraSlots <= 0 {
			break
		}
		// Slots still reserved from an earlier, larger share can be granted again without using free ones.
		extraSlots = min(extraSlots, int64(s.reserved-s.granted)+max(0, freeSlots))
		s.granted += uint32(extraSlots)
		totalGranted += extraSlots
		if s.granted > s.reserved {
			freeSlots -= int64(s.granted - s.reserved)
			s.reserved = s.granted
		}
		totalDeficit -= extraSlots
	}
	beingReturned := int64(0)
	for _, id := range sessionIDs {
		beingReturned += int64(p.shares[id].reserved - p.shares[id].granted)
	}
	// Take back enough slots to cover the deficits that free and returning slots do not, or to get down to a
	// limit that was lowered.
	toReclaim := max(totalDeficit-max(0, freeSlots)-beingReturned, totalGranted-int64(limit))
	for _, i := range slices.Backward(byDeficit) {
		surplus := -deficit(i)
		if toReclaim <= 0 || surplus <= 0 {
			break
		}
		surplus = min(surplus, toReclaim)
		p.shares[sessionIDs[i]].granted -= uint32(surplus)
		toReclaim -= surplus
	}
}

// fairShares returns the max-min fair share of each session.
func (p *Pool) fairShares(sessionIDs []uint64, limit uint32) []uint32 {
	targets := make([]uint32, len(sessionIDs))
	byWanted := make([]int, 0, len(sessionIDs))
	for i, id := range sessionIDs {
		if p.shares[id].wanted > 0 {
			byWanted = append(byWanted, i)
		}
	}
	slices.SortStableFunc(byWanted, func(a, b int) int {
		return cmp.Compare(p.shares[sessionIDs[a]].wanted, p.shares[sessionIDs[b]].wanted)
	})
	remaining := limit
	for n, i := range byWanted {
		evenShare := remaining / uint32(len(byWanted)-n)
		if wanted := p.shares[sessionIDs[i]].wanted; wanted <= evenShare {
			targets[i] = wanted
			remaining -= wanted
			continue
		}
		// All remaining sessions want more than an even share. Each gets the even share, and the slots left
		// over by the division go to some of them, one each.
		unsatisfied := slices.Clone(byWanted[n:])
		slices.Sort(unsatisfied)
		remainder := int(remaining) - int(evenShare)*len(unsatisfied)
		for k, session := range unsatisfied {
			targets[session] = evenShare
			if k < remainder {
				targets[session]++
			}
		}
		break
	}
	return targets
}

// ReservedSlots returns the number of slots that may be in use.
func (p *Pool) ReservedSlots() (reserved uint64) {
	for _, s := range p.shares {
		reserved += uint64(s.reserved)
	}
	return reserved
}

// MaxSlots is the largest allowed limit or reported number of slots.
const MaxSlots = math.MaxInt32
