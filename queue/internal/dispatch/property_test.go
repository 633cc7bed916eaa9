package dispatch

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// For any order of events, no limit is exceeded, every slot belongs to an attempt or a pending grant, every
// waiting call is in its queue, and all calls eventually finish.
func TestRandomEventsPreserveInvariants(t *testing.T) {
	testkit.Sequential(t)
	t.Parallel()
	for seed := range uint64(60) {
		r := rand.New(rand.NewPCG(seed, 1))
		fx := newFixture(t)
		names := []string{"a", "b", "c"}
		for _, n := range names {
			fx.setFunction(n, 1+r.IntN(4), 1+r.IntN(2), n+"-0", n+"-1")
		}
		edges := []*session{fx.connectEdge("edge-0", 3), fx.connectEdge("edge-1", 5)}
		var granted []*attempt
		var inFlight []batch
		for range 400 {
			e := edges[r.IntN(len(edges))]
			if fx.assigner.sessions[e.ID] != e {
				i := slices.Index(edges, e)
				edges[i] = fx.connectEdge(e.Name, uint32(1+r.IntN(5)))
				continue
			}
			switch r.IntN(18) {
			case 16, 17:
				if direct := fx.acceptDirectWithFault(names[r.IntN(3)], e, r.IntN(4)); direct != nil {
					granted = append(granted, direct)
				}
			case 0, 1:
				fx.accept(names[r.IntN(3)])
			case 2:
				o := raftcmd.AcceptOptions{KeepResultMs: uint64(r.IntN(2))}
				if r.IntN(2) == 0 {
					o.NotBeforeUnixMs = fx.now.UnixMilli() + int64(r.IntN(5000))
				}
				if r.IntN(2) == 0 {
					o.ExpireUnixMs = fx.now.UnixMilli() + int64(r.IntN(5000))
				}
				fx.acceptWith(names[r.IntN(3)], o)
			case 14:
				fx.commit(raftcmd.Redrive{
					DeadLetterSelector: raftcmd.DeadLetterSelector{
						Function: names[r.IntN(3)], MaxFinishOrder: 1 << 60, Limit: uint32(r.IntN(4)),
					},
				})
			case 15:
				fx.commit(raftcmd.Purge{
					DeadLetterSelector: raftcmd.DeadLetterSelector{Function: names[r.IntN(3)], MaxFinishOrder: 1 << 60, Limit: 1},
				})
			case 3, 4:
				granted = append(granted, fx.sendGrants(e)...)
			case 5, 6:
				if len(granted) > 0 {
					g := granted[r.IntN(len(granted))]
					if g.session != nil {
						fx.assigner.handleResult(g.session, &wire.TryResult{
							Id: g.ID[:], Fence: g.Fence, Outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED,
							Status: []uint32{200, 202, 500, 404, 429}[r.IntN(5)], RetryAfterMs: uint64(r.IntN(3000)),
							Answer: []byte("answer"),
						}, fx.now)
					}
				}
			case 7:
				fx.commit(raftcmd.Cancel{ID: raftcmd.ID{15: byte(1 + r.IntN(int(fx.lastID)+1))}})
			case 8:
				if len(granted) > 0 {
					g := granted[r.IntN(len(granted))]
					if f, ok := fx.assigner.finishForCallback(g.ID, g.Function, r.IntN(2) == 0, fx.now); ok {
						fx.commit(f)
					}
				}
			case 9:
				b := fx.assigner.nextBatch(fx.now)
				switch r.IntN(3) {
				case 0:
					fx.assigner.onBatchFailed(b)
				case 1:
					fx.commit(b.commands...)
					fx.assigner.onBatchFailed(b)
				default:
					inFlight = append(inFlight, b)
				}
			case 10:
				fx.advanceClock(time.Duration(r.IntN(3000))*time.Millisecond, edges[r.IntN(2)])
			case 11:
				fx.assigner.handleHeartbeat(e, &wire.HeldHeartbeat{Listed: true}, fx.now)
			case 12:
				fx.setFunction(names[r.IntN(3)], 1+r.IntN(4), 1+r.IntN(2), "x-0", "x-1")
			default:
				fx.proposeUntilIdle()
			}
			for len(inFlight) > 0 && r.IntN(2) == 0 { // commit delayed proposals, in order
				b := inFlight[0]
				inFlight = inFlight[1:]
				fx.assigner.onBatchCommitted(b, fx.commit(b.commands...), fx.now)
			}
			fx.checkInvariants(seed)
		}
		for _, b := range inFlight {
			fx.assigner.onBatchFailed(b)
		}
		for _, n := range names {
			fx.setFunction(n, 5, 5, "z-0")
		}
		last := fx.connectEdge("edge-9", 100)
		for range 300 {
			fx.advanceClock(time.Second, last)
			for _, g := range fx.sendGrants(last) {
				fx.respond(last, g, 200)
			}
		}
		fx.proposeUntilIdle()
		if unfinished, _, _ := fx.machine.CallCounts(); unfinished != 0 {
			t.Fatalf("seed %d: %d calls never finish", seed, unfinished)
		}
		for name, q := range fx.assigner.queues {
			if q.usedSlots != 0 || len(q.slotsByReplica) != 0 || q.counts != (callCounts{}) {
				t.Fatalf("seed %d: %s keeps %d slots %v, counts %+v", seed, name, q.usedSlots, q.slotsByReplica, q.counts)
			}
		}
		if len(fx.assigner.expiryTracked) != 0 {
			t.Fatalf("seed %d: the expiries of %d finished calls are still tracked", seed, len(fx.assigner.expiryTracked))
		}
	}
}

// checkInvariants checks the assigner's bookkeeping against its own attempts and the state machine.
func (fx *fixture) checkInvariants(seed uint64) {
	fx.t.Helper()
	slots := map[*functionQueue]int{}
	load := map[*session]int{}
	for _, r := range fx.assigner.attempts {
		if r.holdsSlot {
			slots[r.functionQueue]++
		}
		if r.countsAsLoad {
			load[r.session]++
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
			fx.t.Fatalf("seed %d: %s counts %d slots and has %d", seed, name, q.usedSlots, slots[q])
		}
		onReplicas := 0
		for _, n := range q.slotsByReplica {
			onReplicas += n
		}
		if onReplicas != q.usedSlots {
			fx.t.Fatalf("seed %d: %s has %d slots and %d on replicas", seed, name, q.usedSlots, onReplicas)
		}
		cancelled := maps.Clone(q.cancelled)
		count := func(p queuedCall) {
			if _, ok := cancelled[p.seq]; ok {
				delete(cancelled, p.seq)
			} else {
				queueEntries[p.id]++
			}
		}
		for _, p := range q.due.Items() {
			count(p)
		}
		for _, p := range q.waiting.Items() {
			count(p.queuedCall)
		}
		if n := fx.machine.CountersOf(name); n.Queued != q.counts.queued || n.Running != q.counts.running ||
			n.Awaiting != q.counts.awaiting || n.Waiting != q.counts.waiting {
			fx.t.Fatalf("seed %d: %s counts %+v, the state %+v", seed, name, q.counts, n)
		}
	}
	for _, s := range fx.assigner.sessions {
		if s.load != load[s] {
			fx.t.Fatalf("seed %d: %s counts a load of %d and has %d", seed, s.Name, s.load, load[s])
		}
		var hash uint64
		for _, r := range s.attempts {
			hash += grantHash(r.ID, r.Fence)
		}
		if hash != s.attemptsHash {
			fx.t.Fatalf("seed %d: hash of %s", seed, s.Name)
		}
	}
	for c := range fx.machine.Unfinished() {
		switch c.State {
		case fsm.Queued, fsm.Waiting:
			if queueEntries[c.ID] == 0 {
				fx.t.Fatalf("seed %d: waiting call %s is in no queue", seed, c.ID)
			}
		default:
			if fx.assigner.attempts[c.ID] == nil {
				fx.t.Fatalf("seed %d: running call %s has no attempt", seed, c.ID)
			}
		}
	}
}
