package raftnode

import (
	"context"
	"maps"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const day = 24 * time.Hour

// voterReadings returns the clock readings of voters named "a", "b" and so on. Each offset is how far that
// voter's clock is ahead of the observing node's.
func voterReadings(offsets ...time.Duration) (readings []clockReading) {
	for i, offset := range offsets {
		readings = append(readings, clockReading{name: string(rune('a' + i)), isVoter: true, offset: offset})
	}
	return readings
}

// A clock is trusted if it agrees with those of enough voters. Any other clock is skewed, and its node may
// not lead. The state clock, or "the state" in the case names, is the time recorded in the replicated state
// machine. All offsets are relative to the observing node's clock, and wantSkewed holds each skewed node's
// distance from a trusted clock.
func TestFindSkewedClocks(t *testing.T) {
	t.Parallel()
	type skews = map[string]time.Duration
	for name, c := range map[string]struct {
		readings         []clockReading
		quorumSize       int
		stateClockOffset time.Duration
		wantSkewed       skews
	}{
		"single node":                                    {voterReadings(0), 1, day, nil},
		"all clocks within the tolerance":                {voterReadings(0, time.Second, -3*time.Second), 2, 0, nil},
		"each clock agrees with its neighbor":            {voterReadings(0, 4*time.Second, 8*time.Second), 2, 0, nil},
		"one clock is ahead":                             {voterReadings(0, 0, day), 2, 0, skews{"c": day}},
		"one clock is behind":                            {voterReadings(0, day, day), 2, 0, skews{"a": -day}},
		"majority is trusted even if behind the state":   {voterReadings(0, 0, day), 2, day, skews{"c": day}},
		"in a tie, the earlier clock is trusted":         {voterReadings(0, day), 2, 0, skews{"b": day}},
		"in a tie, a clock behind the state loses":       {voterReadings(0, -day), 2, 0, skews{"b": -day}},
		"if all are behind the state, the latest wins":   {voterReadings(0, day), 2, 3 * day, skews{"a": -day}},
		"without a majority, the largest group is right": {voterReadings(0, day, day), 3, 0, skews{"a": -day}},
		"non-voters do not count": {
			append(voterReadings(0), clockReading{name: "x", offset: day}, clockReading{name: "y", offset: day}), 1, 0,
			skews{"x": day, "y": day},
		},
	} {
		if got := findSkewedClocks(c.readings, c.quorumSize, c.stateClockOffset); !maps.Equal(got, c.wantSkewed) {
			t.Errorf("%s: skewed clocks = %v, want %v", name, got, c.wantSkewed)
		}
	}
}

// Whatever the clocks show, some node may lead, and all nodes come to the same verdict.
func TestAllNodesAgreeOnATrustedClock(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	offset := func() time.Duration { return time.Duration(random.IntN(40)-20) * time.Second }
	for range 5000 {
		offsets := make([]time.Duration, 1+random.IntN(5))
		for i := range offsets {
			offsets[i] = offset()
		}
		stateClockOffset, quorumSize := offset(), len(offsets)/2+1+random.IntN(2)
		want := findSkewedClocks(voterReadings(offsets...), quorumSize, stateClockOffset)
		if len(want) == len(offsets) {
			t.Fatalf("offsets %v: no clock is trusted, want at least one", offsets)
		}
		for _, observerOffset := range offsets {
			observed := voterReadings(offsets...)
			for i := range observed {
				observed[i].offset -= observerOffset
			}
			random.Shuffle(len(observed), func(i, j int) { observed[i], observed[j] = observed[j], observed[i] })
			if got := findSkewedClocks(observed, quorumSize, stateClockOffset-observerOffset); !maps.Equal(got, want) {
				t.Fatalf("offsets %v: skewed clocks seen by the node at %s = %v, want %v", offsets, observerOffset, got, want)
			}
		}
	}
}

func TestPeerWithoutReportedTimeHasZeroOffset(t *testing.T) {
	t.Parallel()
	var clocks peerClocks
	// The peer reports no time (0), in response to a request sent just now. The last argument limits the
	// round trip.
	clocks.record("old", 0, time.Now(), testkit.Deadline)
	sample, known := clocks.get("old")
	if !known {
		t.Fatal("a peer that reports no time has no clock sample, want one")
	}
	if got := sample.offset(time.Now()); got != 0 {
		t.Errorf("offset of a peer that reports no time = %v, want 0", got)
	}
}

// clockCluster is a cluster whose wall clocks a test can set.
type clockCluster struct {
	*cluster
	offsets []atomic.Int64 // how far each node's clock is ahead of the real time, as a time.Duration
}

func newClockCluster(t *testing.T, offsets ...time.Duration) *clockCluster {
	t.Helper()
	c, nextNode := &clockCluster{offsets: make([]atomic.Int64, len(offsets))}, 0
	c.cluster = newCluster(t, len(offsets), func(config *Config) {
		offset := &c.offsets[nextNode]
		offset.Store(int64(offsets[nextNode]))
		nextNode++
		config.Clock = func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
	})
	return c
}

func (c *clockCluster) setClockOffset(i int, offset time.Duration) { c.offsets[i].Store(int64(offset)) }

// proposeAndCheckClockOffset proposes a call, and checks that its enqueue time is want ahead of the real
// time.
func (c *clockCluster) proposeAndCheckClockOffset(id uint64, want time.Duration) {
	c.t.Helper()
	c.mustPropose(acceptCallCommands(id, nil))
	var call fsm.Call
	c.waitForEqualStates()
	c.nodes[c.waitForLeader()].View(func(m *fsm.Machine) { call, _ = m.Call(callID(id)) })
	if got := time.Until(time.UnixMilli(call.EnqueuedUnixMs)); (got - want).Abs() > time.Minute {
		c.t.Fatalf("call %d was accepted at an offset of %s, want %s", id, got, want)
	}
}

// failIfStateClockRunsAhead fails the test if any entry moves the time in a node's replicated state into the
// future.
func (c *clockCluster) failIfStateClockRunsAhead() {
	for _, n := range c.nodes {
		n.OnChange(func(index uint64, _ []fsm.Change) {
			if aheadBy := n.stateClockAheadBy(time.Now()); aheadBy > time.Minute {
				c.t.Errorf("entry %d moved the state's clock %s ahead, want at most a minute", index, aheadBy)
			}
		})
	}
}

func TestLeaderWithClockJumpWritesNothingAndTransfersLeadership(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newClockCluster(t, 0, 0, 0)
		c.waitForAdmission() // until every node may vote
		c.failIfStateClockRunsAhead()
		for i, jump := range []time.Duration{30 * day, -day} {
			oldLeader := c.waitForLeader()
			n := c.nodes[oldLeader]
			// The eligible successors are the other voters that are reachable and whose clocks are trusted.
			eventually(t, "samples of all clocks", func() bool { return len(n.compareClocks().eligibleSuccessors) == 2 })
			c.setClockOffset(oldLeader, jump)
			if err := n.ReadBarrier(t.Context()); err == nil {
				t.Errorf("ReadBarrier() after a jump of %s succeeded, want an error", jump)
			}
			if _, _, err := n.Propose(t.Context(), acceptCallCommands(100, nil)); !isNotSubmitted(err) {
				t.Errorf("Propose() after a jump of %s = %v, want an error that means not submitted", jump, err)
			}
			eventually(t, "another leader", func() bool { return c.waitForLeader() != oldLeader })
			c.proposeAndCheckClockOffset(uint64(i), 0)
			for _, other := range c.nodes {
				eventually(t, "a report of the skew", func() bool {
					skewed := other.SkewedClocks()
					return len(skewed) == 1 && (skewed[n.Name()]-jump).Abs() < clockTolerance
				})
			}
			if err := c.nodes[c.waitForLeader()].TransferTo(t.Context(), n.Name()); err == nil {
				t.Error("the leadership was transferred to the skewed node")
			}
			c.setClockOffset(oldLeader, 0)
			for _, other := range c.nodes {
				eventually(t, "the end of the report", func() bool { return len(other.SkewedClocks()) == 0 })
			}
		}
	})
}

// A skewed node may win a Raft election, but must not start the leader's work (the OnLeading functions). The
// test forces such elections with transferLeadership, which unlike TransferTo accepts a skewed target.
func TestSkewedElectionWinnerDoesNotServe(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newClockCluster(t, 0, 0, 30*day)
		skewed := c.nodes[2]
		skewed.OnLeading(func(context.Context) { t.Error("the skewed node served as the leader") })
		c.waitForAdmission()
		c.failIfStateClockRunsAhead()
		eventually(t, "an election of the skewed node", func() bool {
			return c.nodes[c.waitForLeader()].transferLeadership(t.Context(), skewed.Name()) == nil
		})
		c.proposeAndCheckClockOffset(1, 0)

		// Without node 0, the two remaining clocks disagree and neither has a majority. Make the skewed node win
		// another election.
		c.kill(0)
		eventually(t, "an election of the skewed node", func() bool {
			return c.nodes[c.waitForLeader()].transferLeadership(t.Context(), skewed.Name()) == nil
		})
		c.proposeAndCheckClockOffset(2, 0)
	})
}

func TestNodesThatAllDisagreeElectALeader(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newClockCluster(t, day, 0, 2*day)
		c.proposeAndCheckClockOffset(1, 0)
	})
}

func TestTheStateClockFollowsACorrection(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		for _, size := range []int{1, 3} {
			c := newClockCluster(t, make([]time.Duration, size)...)
			for id, offset := range []time.Duration{0, 30 * day, 0} {
				for i := range size {
					c.setClockOffset(i, offset)
				}
				c.proposeAndCheckClockOffset(uint64(id), offset)
			}
			hash := c.waitForEqualStates()
			c.kill(0)
			c.start(0)
			c.waitForLeader()
			if hashAfterRestart := c.waitForEqualStates(); hashAfterRestart != hash {
				t.Errorf("%d nodes: state hash after a restart = %x, want %x", size, hashAfterRestart, hash)
			}
		}
	})
}
