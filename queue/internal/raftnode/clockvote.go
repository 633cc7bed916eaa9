package raftnode

import (
	"cmp"
	"slices"
	"time"
)

// clockTolerance is how far two clocks may differ and still agree.
const clockTolerance = 5 * time.Second

// clockReading is one member's wall clock.
type clockReading struct {
	name   string
	voter  bool
	offset time.Duration // ahead of this node's clock
}

func clocksAgree(a, b time.Duration) bool { return (a - b).Abs() <= clockTolerance }

// findSkewedClocks returns the members whose clocks are not trusted, each with its distance from a trusted clock.
// stateOffset is the offset of the state machine's clock.
//
// A clock is trusted if a majority of voters agrees with it. Without such a clock, the nodes still need a leader, and
// all must choose alike or they would pass the leadership around. They trust the largest group. Among equal groups,
// they trust the earliest clock that has not fallen behind the state, because a clock that is ahead destroys data.
func findSkewedClocks(readings []clockReading, majority int, stateOffset time.Duration) map[string]time.Duration {
	votes := func(r clockReading) (n int) {
		for _, other := range readings {
			if other.voter && clocksAgree(r.offset, other.offset) {
				n++
			}
		}
		return n
	}
	lag := func(r clockReading) time.Duration { return max(0, stateOffset-clockTolerance-r.offset) }
	voters := slices.DeleteFunc(slices.Clone(readings), func(r clockReading) bool { return !r.voter })
	if len(voters) == 0 {
		return nil
	}
	reference := slices.MinFunc(voters, func(a, b clockReading) int {
		return cmp.Or(cmp.Compare(votes(b), votes(a)), cmp.Compare(lag(a), lag(b)), cmp.Compare(a.offset, b.offset))
	})
	skewed := map[string]time.Duration{}
	for _, r := range readings {
		if votes(r) < majority && !clocksAgree(r.offset, reference.offset) {
			skewed[r.name] = r.offset - reference.offset
		}
	}
	return skewed
}
