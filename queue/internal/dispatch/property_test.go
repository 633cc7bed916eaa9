package dispatch

import (
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// For any order of events, no limit is exceeded, every concurrency slot belongs to an attempt or to a proposed grant,
// every call that is not running is in its function's queue, and all calls eventually finish.
func TestRandomEventsPreserveInvariants(t *testing.T) {
	testkit.SkipUnderRace(t)
	t.Parallel()
	seedsWithoutKeys := uint64(60)
	seeds := uint64(120)
	if testing.Short() {
		seedsWithoutKeys = 8
		seeds = 16
	}
	if os.Getenv("SLIMFAAS_FULL") == "1" {
		seeds = 3000
	}
	for seed := range seeds {
		random := rand.New(rand.NewPCG(seed, 1))
		fx := newFixture(t)
		names := []string{"a", "b", "c"}
		for _, n := range names {
			// The arguments are the concurrency limits, in total and per replica, and the ready replicas.
			fx.setFunction(n, 1+random.IntN(4), 1+random.IntN(2), n+"-0", n+"-1")
		}
		// These two edges can make 3 and 5 attempts at a time.
		edges := []*session{fx.connectEdge("edge-0", 3), fx.connectEdge("edge-1", 5)}
		var sentAttempts []*attempt
		var uncommittedBatches []batch
		for range 400 {
			if seed >= seedsWithoutKeys {
				fx.orderingKey = random.Uint64N(3)
			}
			edge := edges[random.IntN(len(edges))]
			// Reconnect an edge whose session has ended.
			if fx.assigner.sessions[edge.ID] != edge {
				i := slices.Index(edges, edge)
				edges[i] = fx.connectEdge(edge.Name, uint32(1+random.IntN(5)))
				continue
			}
			switch random.IntN(18) {
			case 16, 17:
				// Accept a call and grant its first attempt in the same proposal (a direct grant). The
				// proposal fails in one of three ways, or succeeds.
				if directAttempt := fx.acceptWithDirectGrantAndFault(names[random.IntN(3)], edge,
					proposalFault(random.IntN(4))); directAttempt != nil {
					sentAttempts = append(sentAttempts, directAttempt)
				}
			case 0, 1:
				fx.acceptCall(names[random.IntN(3)])
			case 2:
				options := raftcmd.AcceptOptions{ResponseRetentionMs: uint64(random.IntN(2))}
				if random.IntN(2) == 0 {
					options.NotBeforeUnixMs = fx.now.UnixMilli() + int64(random.IntN(5000))
				}
				if random.IntN(2) == 0 {
					options.ExpireUnixMs = fx.now.UnixMilli() + int64(random.IntN(5000))
				}
				fx.acceptCallWithOptions(names[random.IntN(3)], options)
			case 14:
				// Requeue dead letters. Calls are numbered as they finish, and MaxFinishOrder is an upper
				// bound on that number; this one excludes none.
				fx.commit(raftcmd.Redrive{
					DeadLetterSelector: raftcmd.DeadLetterSelector{
						Function:       names[random.IntN(3)],
						MaxFinishOrder: 1 << 60,
						Limit:          uint32(random.IntN(4)),
					},
				})
			case 15:
				fx.commit(raftcmd.Purge{
					DeadLetterSelector: raftcmd.DeadLetterSelector{Function: names[random.IntN(3)], MaxFinishOrder: 1 << 60, Limit: 1},
				})
			case 3, 4:
				sentAttempts = append(sentAttempts, fx.sendGrants(edge)...)
			case 5, 6:
				if len(sentAttempts) > 0 {
					sentAttempt := sentAttempts[random.IntN(len(sentAttempts))]
					if sentAttempt.session != nil {
						fx.assigner.handleResult(sentAttempt.session, &wire.TryResult{
							Id:           sentAttempt.ID[:],
							Fence:        sentAttempt.Fence,
							Outcome:      wire.TryOutcome_TRY_OUTCOME_ANSWERED,
							Status:       []uint32{200, 202, 500, 404, 429}[random.IntN(5)],
							RetryAfterMs: uint64(random.IntN(3000)),
							Answer:       []byte("answer"),
						}, fx.now)
					}
				}
			case 7:
				fx.commit(raftcmd.Cancel{ID: raftcmd.ID{15: byte(1 + random.IntN(int(fx.lastCallID)+1))}})
				fx.commit(raftcmd.RetryNow{IDs: []raftcmd.ID{{15: byte(1 + random.IntN(int(fx.lastCallID)+1))}}})
			case 8:
				if len(sentAttempts) > 0 {
					sentAttempt := sentAttempts[random.IntN(len(sentAttempts))]
					// The function reports success or failure in a callback, as it does after responding with
					// 202.
					fx.callBack(sentAttempt, random.IntN(2) == 0)
				}
			case 9:
				b := fx.assigner.takeBatch(fx.now)
				switch random.IntN(3) {
				case 0:
					fx.assigner.onBatchFailed(b)
				case 1:
					// The batch is committed, but its proposer sees a failure.
					fx.commit(b.commands...)
					fx.assigner.onBatchFailed(b)
				default:
					uncommittedBatches = append(uncommittedBatches, b)
				}
			case 10:
				// Only one edge renews its session, so the other's may expire.
				fx.advanceClock(time.Duration(random.IntN(3000))*time.Millisecond, edges[random.IntN(2)])
			case 11:
				// The edge reports that it holds no grants: Listed marks the heartbeat's empty list as
				// complete.
				fx.assigner.handleHeartbeat(edge, &wire.HeldHeartbeat{Listed: true}, fx.now)
			case 12:
				fx.setFunction(names[random.IntN(3)], 1+random.IntN(4), 1+random.IntN(2), "x-0", "x-1")
			default:
				fx.proposeUntilIdle()
			}
			for len(uncommittedBatches) > 0 && random.IntN(2) == 0 { // commit delayed proposals, in order
				b := uncommittedBatches[0]
				uncommittedBatches = uncommittedBatches[1:]
				fx.assigner.onBatchCommitted(b, fx.commit(b.commands...), fx.now)
			}
			fx.checkInvariants(seed)
		}
		// Now let every remaining call succeed.
		for _, b := range uncommittedBatches {
			fx.assigner.onBatchFailed(b)
		}
		for _, n := range names {
			fx.setFunction(n, 5, 5, "z-0")
		}
		lastEdge := fx.connectEdge("edge-9", 100)
		for range 300 {
			fx.advanceClock(time.Second, lastEdge)
			for _, sentAttempt := range fx.sendGrants(lastEdge) {
				fx.respond(lastEdge, sentAttempt, 200)
			}
		}
		fx.proposeUntilIdle()
		if unfinished, _, _ := fx.machine.CallCounts(); unfinished != 0 {
			t.Fatalf("seed %d: %d calls never finish", seed, unfinished)
		}
		for name, q := range fx.assigner.queues {
			if len(q.keys.retries)+len(q.keys.unblockedAtMs) > 0 {
				t.Fatalf("seed %d: ordering keys of %s = %+v, want no retries or unblock times left", seed, name, q.keys)
			}
			if q.usedSlots != 0 {
				t.Fatalf("seed %d: %s still uses %d slots, want 0", seed, name, q.usedSlots)
			}
			if len(q.slotsByReplica) != 0 {
				t.Fatalf("seed %d: slots of %s by replica = %v, want none", seed, name, q.slotsByReplica)
			}
			if q.counts != (callCounts{}) {
				t.Fatalf("seed %d: call counts of %s = %+v, want all 0", seed, name, q.counts)
			}
		}
		if len(fx.assigner.expiryTrackedCalls) != 0 {
			t.Fatalf("seed %d: the expiries of %d finished calls are still tracked", seed, len(fx.assigner.expiryTrackedCalls))
		}
	}
}

// checkInvariants checks the assigner's bookkeeping against its own attempts and the state machine.
func (fx *fixture) checkInvariants(seed uint64) {
	fx.t.Helper()
	slots := map[*functionQueue]int{}
	// A session's load is the number of its edge's proposed grants, plus its attempts that have no outcome
	// yet.
	load := map[*session]int{}
	for _, att := range fx.assigner.attempts {
		if att.holdsSlot {
			slots[att.functionQueue]++
		}
		if att.countsAsLoad {
			load[att.session]++
		}
	}
	queueEntries := map[raftcmd.ID]int{}
	for _, p := range fx.assigner.pendingGrants {
		slots[p.functionQueue]++
		load[p.session]++
		queueEntries[p.id]++
	}
	for name, q := range fx.assigner.queues {
		if q.usedSlots != slots[q] {
			fx.t.Fatalf("seed %d: usedSlots of %s = %d, want %d", seed, name, q.usedSlots, slots[q])
		}
		slotsOnReplicas := 0
		for _, n := range q.slotsByReplica {
			slotsOnReplicas += n
		}
		if slotsOnReplicas != q.usedSlots {
			fx.t.Fatalf("seed %d: the replicas of %s use %d slots, want %d", seed, name, slotsOnReplicas, q.usedSlots)
		}
		// Finished calls leave the queue lazily. cancelledSeqs has the sequence numbers of those still in it.
		cancelled := maps.Clone(q.cancelledSeqs)
		countEntry := func(p queuedCall) {
			if _, ok := cancelled[p.seq]; ok {
				delete(cancelled, p.seq)
			} else {
				queueEntries[p.id]++
			}
		}
		for p := range q.sampleDue(q.dueCount()) {
			countEntry(p)
		}
		for _, p := range q.delayedCalls.Items() {
			countEntry(p.queuedCall)
		}
		var n callCounts
		for c := range fx.machine.UnfinishedCalls() {
			if c.Function == name {
				*n.counterFor(c.State, c.IsBlocked)++
			}
		}
		if n != q.counts {
			fx.t.Fatalf("seed %d: call counts of %s = %+v, want %+v as in the state machine", seed, name, q.counts, n)
		}
	}
	for _, s := range fx.assigner.sessions {
		if s.load != load[s] {
			fx.t.Fatalf("seed %d: load of %s = %d, want %d", seed, s.Name, s.load, load[s])
		}
		// attemptsHash must summarize the session's attempts, because it is compared with a hash in the
		// edge's heartbeats. Fence is an attempt's fencing token.
		var hash uint64
		for _, att := range s.attempts {
			hash += grantHash(att.ID, att.Fence)
		}
		if hash != s.attemptsHash {
			fx.t.Fatalf("seed %d: attemptsHash of %s = %x, want %x", seed, s.Name, s.attemptsHash, hash)
		}
	}
	for c := range fx.machine.UnfinishedCalls() {
		switch c.State {
		case fsm.Queued, fsm.Delayed:
			if queueEntries[c.ID] == 0 && !c.IsBlocked {
				fx.t.Fatalf("seed %d: waiting call %s is in no queue", seed, c.ID)
			}
		default:
			if fx.assigner.attempts[c.ID] == nil {
				fx.t.Fatalf("seed %d: running call %s has no attempt", seed, c.ID)
			}
		}
	}
}
