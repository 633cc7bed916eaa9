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
	name    string
	isVoter bool
	offset  time.Duration // how far the member's clock is ahead of this node's
}

// clocksAgree reports whether two offsets from the same clock differ by at most clockTolerance.
func clocksAgree(a, b time.Duration) bool { return (a - b).Abs() <= clockTolerance }

// findSkewedClocks returns the members whose clocks are not trusted, each with its signed offset from the
// reference clock. stateClockOffset is how far the replicated state's time (that of the latest log entry) is
// ahead of this node's clock.
//
// A clock is trusted if it agrees with a majority of voters or with the reference clock. A leader with an
// untrusted clock hands over the leadership, so even if no majority agrees, all nodes must pick the same
// reference, or they would pass the leadership around. The reference is the voter's clock chosen by these
// criteria, in order:
//   - It agrees with the most voters.
//   - It lags least behind the state's time. A clock that is ahead, or within clockTolerance, has no lag.
//   - It shows the earliest time, because a clock that is ahead makes stored data expire early.
func findSkewedClocks(
	readings []clockReading, quorumSize int, stateClockOffset time.Duration,
) map[string]time.Duration {
	agreeingVoters := func(r clockReading) (n int) {
		for _, other := range readings {
			if other.isVoter && clocksAgree(r.offset, other.offset) {
				n++
			}
		}
		return n
	}
	lagBehindState := func(r clockReading) time.Duration { return max(0, stateClockOffset-clockTolerance-r.offset) }
	voters := slices.DeleteFunc(slices.Clone(readings), func(r clockReading) bool { return !r.isVoter })
	if len(voters) == 0 {
		return nil
	}
	reference := slices.MinFunc(voters, func(a, b clockReading) int {
		return cmp.Or(cmp.Compare(agreeingVoters(b), agreeingVoters(a)), cmp.Compare(lagBehindState(a), lagBehindState(b)),
			cmp.Compare(a.offset, b.offset))
	})
	skewed := map[string]time.Duration{}
	for _, r := range readings {
		if agreeingVoters(r) < quorumSize && !clocksAgree(r.offset, reference.offset) {
			skewed[r.name] = r.offset - reference.offset
		}
	}
	return skewed
}
