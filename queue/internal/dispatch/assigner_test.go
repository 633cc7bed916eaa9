package dispatch

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestBacklogDoesNotStarveOtherFunctions(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("busy", 100, 100, "busy-0")
	fx.setFunction("quiet", 100, 100, "quiet-0")
	for range 50 {
		fx.accept("busy")
	}
	fx.accept("quiet")
	fx.accept("quiet")
	e := fx.connectEdge("edge-0", 1)
	var order []string
	for range 5 {
		fx.proposeUntilIdle()
		g := fx.sendGrants(e)
		if len(g) != 1 {
			t.Fatalf("%d grants for a capacity of one", len(g))
		}
		order = append(order, g[0].Function)
		fx.respond(e, g[0], 200)
	}
	if got := strings.Join(order, " "); got != "busy quiet busy quiet busy" {
		t.Errorf("functions were served in the order %s", got)
	}
}

func TestCallsAreGrantedInOrderOfAcceptance(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 1, 1, "f-0")
	first, second, third := fx.accept("f"), fx.accept("f"), fx.accept("f")
	e := fx.connectEdge("edge-0", 10)
	fx.proposeUntilIdle()
	g := fx.sendGrants(e)[0]
	fx.assigner.finishAttempt(g, releasedResult("test"), fx.now) // the call keeps its queue position
	fx.proposeUntilIdle()
	var order []raftcmd.ID
	for range 3 {
		g := fx.sendGrants(e)
		order = append(order, g[0].ID)
		fx.respond(e, g[0], 200)
		fx.proposeUntilIdle()
	}
	if !slices.Equal(order, []raftcmd.ID{first, second, third}) {
		t.Errorf("order %v", order)
	}
}

func TestLeastLoadedReplicaAndEdgeAreChosen(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 100, 3, "f-0", "f-1", "f-2")
	a, b, none := fx.connectEdge("edge-0", 100), fx.connectEdge("edge-1", 2), fx.connectEdge("edge-2", 0)
	for range 20 {
		fx.accept("f")
	}
	fx.proposeUntilIdle()
	replicas := map[string]int{}
	for _, r := range fx.assigner.attempts {
		replicas[r.Replica]++
	}
	if replicas["f-0"] != 3 || replicas["f-1"] != 3 || replicas["f-2"] != 3 {
		t.Errorf("replicas %v", replicas)
	}
	if a.load != 7 || b.load != 2 || none.load != 0 {
		t.Errorf("edges hold %d, %d, %d", a.load, b.load, none.load)
	}
}

func TestGrantRequiresSyncedTableAndReadyReplica(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.assigner.tableSynced = false
	fx.setFunction("f", 10, 10, "f-0")
	fx.connectEdge("edge-0", 10)
	fx.accept("f")
	fx.proposeUntilIdle()
	if len(fx.assigner.attempts) != 0 {
		t.Fatal("granted without a table")
	}
	fx.setFunction("f", 10, 10)
	fx.assigner.markTableSynced(fx.now)
	fx.proposeUntilIdle()
	if len(fx.assigner.attempts) != 0 {
		t.Fatal("granted without a replica")
	}
	fx.setFunction("f", 10, 10, "f-0")
	fx.proposeUntilIdle()
	if len(fx.assigner.attempts) != 1 {
		t.Fatal("not granted")
	}
}

func TestReplicaRemovedBeforeSendDoesNotUseAttempt(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 1, 1, "f-0")
	id := fx.accept("f")
	e := fx.connectEdge("edge-0", 10)
	fx.proposeUntilIdle()
	fx.setFunction("f", 1, 1, "f-1")
	if g := fx.sendGrants(e); len(g) != 0 {
		t.Fatalf("sent %v", g)
	}
	fx.proposeUntilIdle()
	if g := fx.sendGrants(e); len(g) != 1 || g[0].Replica != "f-1" || fx.getCall(id).Attempts != 1 {
		t.Fatalf("sent %v", g)
	}
}

func TestFinishAndNextGrantShareBatch(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 1, 1, "f-0")
	e := fx.connectEdge("edge-0", 1)
	fx.accept("f")
	fx.accept("f")
	fx.proposeUntilIdle()
	fx.respond(e, fx.sendGrants(e)[0], 200)
	b := fx.assigner.nextBatch(fx.now)
	if len(b.finishes) != 1 || len(b.grants) != 1 {
		t.Fatalf("%d finishes and %d grants", len(b.finishes), len(b.grants))
	}
	fx.assigner.onBatchCommitted(b, fx.commit(b.commands...), fx.now)
	out := e.stream.outbox
	if len(out) != 2 || out[0].message.GetResultAck().GetCode() != wire.Code_CODE_OK || out[1].grant == nil {
		t.Errorf("the edge is sent %v", out)
	}
}

func TestAttemptAndCallbackTimeouts(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 10, 10, "f-0")
	e := fx.connectEdge("edge-0", 10)
	unanswered, awaiting := fx.accept("f"), fx.accept("f")
	fx.proposeUntilIdle()
	g := fx.sendGrants(e)
	fx.respond(e, g[1], 202)
	fx.proposeUntilIdle()
	if fx.getCall(awaiting).State != fsm.Awaiting || e.attempts[awaiting] != nil ||
		fx.assigner.queues["f"].usedSlots != 2 {
		t.Fatalf("after the 202: %+v, %d slots", fx.getCall(awaiting), fx.assigner.queues["f"].usedSlots)
	}
	fx.advanceClock(29*time.Second, e)
	if fx.getCall(unanswered).State != fsm.Running || fx.getCall(awaiting).State != fsm.Awaiting {
		t.Fatal("ended early")
	}
	fx.advanceClock(2*time.Second, e)
	if c := fx.getCall(awaiting); c.State != fsm.Waiting ||
		!strings.HasPrefix(c.LastError, "no callback within 30s (DefaultAsync.HttpTimeout") || c.Attempts != 1 {
		t.Fatalf("awaiting: %+v", c)
	}
	if fx.getCall(unanswered).State != fsm.Running {
		t.Fatal("the attempt was ended before timeoutGrace had passed")
	}
	fx.advanceClock(5*time.Second, e)
	if c := fx.getCall(unanswered); c.State != fsm.Waiting ||
		!strings.HasPrefix(c.LastError, "no result within 30s (DefaultAsync.HttpTimeout") {
		t.Fatalf("call without a result: %+v", c)
	}
}

func TestNewLeaderRestartsTimeouts(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 10, 10, "f-0")
	e := fx.connectEdge("edge-0", 10)
	id := fx.accept("f")
	fx.proposeUntilIdle()
	fx.respond(e, fx.sendGrants(e)[0], 202)
	fx.proposeUntilIdle()
	fx.advanceClock(3 * time.Second)
	fx.changeLeader()
	fx.advanceClock(3 * time.Second)
	if fx.assigner.sessions[e.ID] == nil {
		t.Fatal("the session expired before a full TTL under the new leader")
	}
	fx.advanceClock(2 * time.Second)
	if s, _ := fx.machine.Session(e.ID); !s.Expired {
		t.Fatal("a session without heartbeats did not expire")
	}
	fx.advanceClock(24 * time.Second)
	if c := fx.getCall(id); c.State != fsm.Awaiting {
		t.Fatalf("the callback timeout was not restarted: %+v", c)
	}
	fx.advanceClock(2 * time.Second)
	if c := fx.getCall(id); c.State != fsm.Waiting {
		t.Fatalf("call %+v", c)
	}
}

func TestNewLeaderRetriesAttemptsOfEndedSessions(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 10, 10, "f-0")
	e := fx.connectEdge("edge-0", 10)
	id := fx.accept("f")
	fx.proposeUntilIdle()
	fx.index++ // the old leader ended the session, and died before it ended the call
	fx.machine.Apply(fx.index, raftcmd.Batch{
		NowUnixMs: fx.now.UnixMilli(), Commands: []raftcmd.Command{raftcmd.EndSession{Session: e.ID, Expired: true}},
	})
	fx.changeLeader()
	fx.proposeUntilIdle()
	if c := fx.getCall(id); c.State != fsm.Waiting || c.LastError != "edge lost" || c.Attempts != 1 {
		t.Fatalf("call %+v", c)
	}
}

func TestWallClockJumpAdvancesRetriesButKeepsSessions(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 1, 1, "f-0")
	e := fx.connectEdge("edge-0", 10)
	id := fx.accept("f")
	fx.proposeUntilIdle()
	fx.respond(e, fx.sendGrants(e)[0], 500)
	fx.proposeUntilIdle()
	if at := fx.assigner.nextTickTime(); at.After(fx.now.Add(10 * time.Second)) {
		t.Fatalf("next tick in %s", at.Sub(fx.now))
	}
	fx.assigner.recheckWallClock(fx.now.Add(11 * time.Second)) // as after a jump: only the wall clock is ahead
	fx.proposeUntilIdle()
	if c := fx.getCall(id); c.State != fsm.Running || c.Attempts != 2 {
		t.Fatalf("call %+v", c)
	}
	if fx.assigner.sessions[e.ID] == nil {
		t.Error("the session ended")
	}
}

func TestFailedProposalLosesNoCallsOrSlots(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 2, 2, "f-0")
	e := fx.connectEdge("edge-0", 10)
	a, b := fx.accept("f"), fx.accept("f")
	fx.assigner.onBatchFailed(fx.assigner.nextBatch(fx.now)) // grants
	if q := fx.assigner.queues["f"]; q.usedSlots != 0 || e.load != 0 || len(fx.assigner.pendingGrants) != 0 {
		t.Fatalf("left behind: %d slots, load %d", q.usedSlots, e.load)
	}
	fx.proposeUntilIdle()
	g := fx.sendGrants(e)
	if len(g) != 2 || g[0].ID != a {
		t.Fatalf("grants %v", g)
	}
	fx.respond(e, g[0], 200)
	fx.respond(e, g[1], 200)
	lost := fx.assigner.nextBatch(fx.now)
	fx.commit(lost.commands...) // committed, but the proposer never learns of it
	fx.assigner.onBatchFailed(lost)
	fx.proposeUntilIdle()
	if fx.getCall(a).State != fsm.Succeeded || fx.getCall(b).State != fsm.Succeeded {
		t.Error("results are lost")
	}
	if q := fx.assigner.queues["f"]; q.usedSlots != 0 || e.load != 0 || len(e.attempts) != 0 || e.attemptsHash != 0 {
		t.Errorf("left behind: %d slots, load %d", q.usedSlots, e.load)
	}
}

func TestResultWithUnappliedFenceIsNotReportedStale(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	e := fx.connectEdge("edge-0", 10)
	var id raftcmd.ID
	if ahead := fx.assigner.handleResult(e, &wire.TryResult{Id: id[:], Fence: fx.index + 1}, fx.now); !ahead {
		t.Error("a lagging node reported a result as stale")
	}
	if ahead := fx.assigner.handleResult(e, &wire.TryResult{Id: id[:], Fence: fx.index}, fx.now); ahead ||
		len(e.stream.outbox) != 2 {
		t.Errorf("an old result was not acknowledged: %v", e.stream.outbox)
	}
}

func TestHeartbeatHashMismatchRequestsGrantList(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 10, 10, "f-0")
	e := fx.connectEdge("edge-0", 10)
	for range 3 {
		fx.accept("f")
	}
	fx.proposeUntilIdle()
	g := fx.sendGrants(e)
	var hash uint64
	for _, r := range g {
		hash += grantHash(r.ID, r.Fence)
	}
	fx.assigner.handleHeartbeat(e, &wire.HeldHeartbeat{Count: 3, Hash: hash}, fx.now)
	if len(e.stream.outbox) != 0 {
		t.Errorf("hashes match, but the edge was sent %v", e.stream.outbox)
	}
	fx.assigner.handleHeartbeat(e, &wire.HeldHeartbeat{Count: 3, Hash: hash + 1}, fx.now)
	if len(e.stream.outbox) != 1 || e.stream.outbox[0].message.GetListHeld() == nil {
		t.Errorf("hashes differ, but the edge was sent %v instead of a list request", e.stream.outbox)
	}
}

func TestGrantIsReleasedAfterMissingFromTwoLists(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 10, 10, "f-0")
	e := fx.connectEdge("edge-0", 10)
	id := fx.accept("f")
	fx.proposeUntilIdle()
	empty := &wire.HeldHeartbeat{Listed: true}
	fx.assigner.handleHeartbeat(e, empty, fx.now) // not counted, because the grant has not been sent yet
	fx.assigner.handleHeartbeat(e, empty, fx.now)
	r := fx.sendGrants(e)[0]
	fx.assigner.handleHeartbeat(e, empty, fx.now)
	fx.assigner.handleHeartbeat(e, &wire.HeldHeartbeat{
		Listed: true, Held: []*wire.Held{{Id: r.ID[:], Fence: r.Fence}},
	}, fx.now)
	fx.assigner.handleHeartbeat(e, empty, fx.now)
	if r.finish != nil {
		t.Fatal("released too early")
	}
	fx.assigner.handleHeartbeat(e, empty, fx.now)
	fx.proposeUntilIdle()
	if c := fx.getCall(id); c.State != fsm.Running || c.Fence == r.Fence || c.Attempts != 1 {
		t.Fatalf("call %+v", c)
	}
}

func TestCallsOfDeletedFunctionBecomeDeadLetters(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	e := fx.connectEdge("edge-0", 10)
	old := fx.accept("gone")
	fx.advanceClock(23*time.Hour, e)
	young := fx.accept("gone")
	fx.advanceClock(2*time.Hour, e)
	expireOrphans := func() {
		fx.t.Helper()
		expired := map[raftcmd.ID]bool{}
		for _, p := range fx.assigner.findOrphans(fx.now) {
			c := fx.getCall(p.id)
			if c.EnqueuedUnixMs <= fx.now.Add(-24*time.Hour).UnixMilli() {
				expired[p.id] = true
			}
		}
		fx.assigner.expireOrphans(expired, fx.now)
		fx.proposeUntilIdle()
	}
	expireOrphans()
	if c := fx.getCall(old); c.State != fsm.Dead || !strings.Contains(c.LastError, "not been in the table") {
		t.Fatalf("old: %+v", c)
	}
	if c := fx.getCall(young); c.State != fsm.Queued {
		t.Fatalf("young: %+v", c)
	}
	fx.setFunction("gone", 1, 1, "gone-0")
	fx.advanceClock(25*time.Hour, e)
	expireOrphans()
	if c := fx.getCall(young); c.State != fsm.Running {
		t.Fatalf("young: %+v", c)
	}
}

func TestDemandReportsOnlyChanges(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.assigner.takeDemand(true, fx.now)
	fx.setFunction("f", 1, 1, "f-0")
	fx.accept("f")
	if !fx.assigner.demandUrgent {
		t.Error("0 → 1 is not announced")
	}
	d := fx.assigner.takeDemand(false, fx.now)
	if len(d) != 1 || d[0].GetQueued() != 1 || d[0].GetHasNextTry() {
		t.Fatalf("demand %v", d)
	}
	fx.accept("f")
	if fx.assigner.demandUrgent {
		t.Error("1 → 2 is announced at once")
	}
	e := fx.connectEdge("edge-0", 10)
	fx.proposeUntilIdle()
	fx.respond(e, fx.sendGrants(e)[0], 500)
	fx.proposeUntilIdle()
	d = fx.assigner.takeDemand(false, fx.now)
	if len(d) != 1 || d[0].GetWaiting() != 1 || d[0].GetRunning() != 1 || !d[0].GetHasNextTry() ||
		d[0].GetNextTryInMs() != 10_000 {
		t.Fatalf("demand %v", d)
	}
	if d := fx.assigner.takeDemand(false, fx.now); len(d) != 0 {
		t.Errorf("nothing changed: %v", d)
	}
	fx.advanceClock(11*time.Second, e)
	if d := fx.assigner.takeDemand(true, fx.now); len(d) != 1 || d[0].GetNextTryInMs() != 0 || d[0].GetWaiting() != 1 {
		t.Errorf("a due call that waits for a slot: %v", d)
	}
}

func TestDemandReportsFitInBusMessages(t *testing.T) {
	t.Parallel()
	var list []*wire.FunctionDemand
	for i := range 3000 {
		list = append(list, &wire.FunctionDemand{
			Function: fmt.Sprintf("%0253d", i), Queued: 1 << 60, Waiting: 1 << 60, HasNextTry: true, NextTryInMs: 1 << 40,
		})
	}
	reports, n := splitReport(list, true), 0
	for i, r := range reports {
		r.Node, r.Term, r.Sequence = strings.Repeat("n", 253), 1<<60, 1<<60
		if size := proto.Size(r); size > wire.MaxBusMessage {
			t.Errorf("part %d has %d bytes", i, size)
		}
		if int(r.GetPart()) != i || int(r.GetParts()) != len(reports) {
			t.Errorf("part %d of %d is numbered %d of %d", i, len(reports), r.GetPart(), r.GetParts())
		}
		n += len(r.GetFunctions())
	}
	if n != len(list) || len(reports) < 10 {
		t.Errorf("%d functions in %d parts", n, len(reports))
	}
	if empty := splitReport(nil, true); len(empty) != 1 || empty[0].GetParts() != 1 {
		t.Errorf("an empty full report: %v", empty)
	}
	if none := splitReport(nil, false); len(none) != 0 {
		t.Errorf("nothing changed: %v", none)
	}
}

func TestStreamIsClosedWhenSendQueueOverflows(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	e := fx.connectEdge("edge-0", 10)
	var id raftcmd.ID
	for range maxOutboundItems + 1 {
		fx.assigner.handleResult(e, &wire.TryResult{Id: id[:]}, fx.now)
	}
	if !e.stream.closed {
		t.Error("the stream of an edge that reads nothing is still open")
	}
}
