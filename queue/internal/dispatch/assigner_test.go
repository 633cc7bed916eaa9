package dispatch

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestBacklogDoesNotStarveOtherFunctions(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setFunction("busy", 100, 100, "busy-0")
	w.setFunction("quiet", 100, 100, "quiet-0")
	for range 50 {
		w.accept("busy")
	}
	w.accept("quiet")
	w.accept("quiet")
	e := w.connectEdge("edge-0", 1)
	var order []string
	for range 5 {
		w.proposeUntilIdle()
		g := w.sendGrants(e)
		if len(g) != 1 {
			t.Fatalf("%d grants for a capacity of one", len(g))
		}
		order = append(order, g[0].Function)
		w.respond(e, g[0], 200)
	}
	if got := strings.Join(order, " "); got != "busy quiet busy quiet busy" {
		t.Errorf("functions were served in the order %s", got)
	}
}

func TestCallsAreGrantedInOrderOfAcceptance(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setFunction("f", 1, 1, "f-0")
	first, second, third := w.accept("f"), w.accept("f"), w.accept("f")
	e := w.connectEdge("edge-0", 10)
	w.proposeUntilIdle()
	g := w.sendGrants(e)[0]
	w.assigner.finishAttempt(g, releasedResult("test"), w.now) // the call keeps its queue position
	w.proposeUntilIdle()
	var order []raftcmd.ID
	for range 3 {
		g := w.sendGrants(e)
		order = append(order, g[0].ID)
		w.respond(e, g[0], 200)
		w.proposeUntilIdle()
	}
	if !slices.Equal(order, []raftcmd.ID{first, second, third}) {
		t.Errorf("order %v", order)
	}
}

func TestLeastLoadedReplicaAndEdgeAreChosen(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setFunction("f", 100, 3, "f-0", "f-1", "f-2")
	a, b, none := w.connectEdge("edge-0", 100), w.connectEdge("edge-1", 2), w.connectEdge("edge-2", 0)
	for range 20 {
		w.accept("f")
	}
	w.proposeUntilIdle()
	replicas := map[string]int{}
	for _, r := range w.assigner.attempts {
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
	w := newFixture(t)
	w.assigner.tableSynced = false
	w.setFunction("f", 10, 10, "f-0")
	w.connectEdge("edge-0", 10)
	w.accept("f")
	w.proposeUntilIdle()
	if len(w.assigner.attempts) != 0 {
		t.Fatal("granted without a table")
	}
	w.setFunction("f", 10, 10)
	w.assigner.markTableSynced(w.now)
	w.proposeUntilIdle()
	if len(w.assigner.attempts) != 0 {
		t.Fatal("granted without a replica")
	}
	w.setFunction("f", 10, 10, "f-0")
	w.proposeUntilIdle()
	if len(w.assigner.attempts) != 1 {
		t.Fatal("not granted")
	}
}

func TestReplicaRemovedBeforeSendDoesNotUseAttempt(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setFunction("f", 1, 1, "f-0")
	id := w.accept("f")
	e := w.connectEdge("edge-0", 10)
	w.proposeUntilIdle()
	w.setFunction("f", 1, 1, "f-1")
	if g := w.sendGrants(e); len(g) != 0 {
		t.Fatalf("sent %v", g)
	}
	w.proposeUntilIdle()
	if g := w.sendGrants(e); len(g) != 1 || g[0].Replica != "f-1" || w.getCall(id).Attempts != 1 {
		t.Fatalf("sent %v", g)
	}
}

func TestFinishAndNextGrantShareBatch(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setFunction("f", 1, 1, "f-0")
	e := w.connectEdge("edge-0", 1)
	w.accept("f")
	w.accept("f")
	w.proposeUntilIdle()
	w.respond(e, w.sendGrants(e)[0], 200)
	b := w.assigner.nextBatch(w.now)
	if len(b.finishes) != 1 || len(b.grants) != 1 {
		t.Fatalf("%d finishes and %d grants", len(b.finishes), len(b.grants))
	}
	w.assigner.onBatchCommitted(b, w.commit(b.commands...), w.now)
	out := e.stream.outbox
	if len(out) != 2 || out[0].message.GetResultAck().GetCode() != wire.Code_CODE_OK || out[1].grant == nil {
		t.Errorf("the edge is sent %v", out)
	}
}

func TestAttemptAndCallbackTimeouts(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setFunction("f", 10, 10, "f-0")
	e := w.connectEdge("edge-0", 10)
	unanswered, awaiting := w.accept("f"), w.accept("f")
	w.proposeUntilIdle()
	g := w.sendGrants(e)
	w.respond(e, g[1], 202)
	w.proposeUntilIdle()
	if w.getCall(awaiting).State != fsm.Awaiting || e.attempts[awaiting] != nil || w.assigner.queues["f"].usedSlots != 2 {
		t.Fatalf("after the 202: %+v, %d slots", w.getCall(awaiting), w.assigner.queues["f"].usedSlots)
	}
	w.advanceClock(29*time.Second, e)
	if w.getCall(unanswered).State != fsm.Running || w.getCall(awaiting).State != fsm.Awaiting {
		t.Fatal("ended early")
	}
	w.advanceClock(2*time.Second, e)
	if c := w.getCall(awaiting); c.State != fsm.Waiting || !strings.HasPrefix(c.LastError, "no callback within 30s (DefaultAsync.HttpTimeout") || c.Attempts != 1 {
		t.Fatalf("awaiting: %+v", c)
	}
	if w.getCall(unanswered).State != fsm.Running {
		t.Fatal("the attempt was ended before timeoutGrace had passed")
	}
	w.advanceClock(5*time.Second, e)
	if c := w.getCall(unanswered); c.State != fsm.Waiting || !strings.HasPrefix(c.LastError, "no result within 30s (DefaultAsync.HttpTimeout") {
		t.Fatalf("call without a result: %+v", c)
	}
}

func TestNewLeaderRestartsTimeouts(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setFunction("f", 10, 10, "f-0")
	e := w.connectEdge("edge-0", 10)
	id := w.accept("f")
	w.proposeUntilIdle()
	w.respond(e, w.sendGrants(e)[0], 202)
	w.proposeUntilIdle()
	w.advanceClock(3 * time.Second)
	w.changeLeader()
	w.advanceClock(3 * time.Second)
	if w.assigner.sessions[e.ID] == nil {
		t.Fatal("the session expired before a full TTL under the new leader")
	}
	w.advanceClock(2 * time.Second)
	if s, _ := w.machine.Session(e.ID); !s.Vanished {
		t.Fatal("a session without heartbeats did not expire")
	}
	w.advanceClock(24 * time.Second)
	if c := w.getCall(id); c.State != fsm.Awaiting {
		t.Fatalf("the callback timeout was not restarted: %+v", c)
	}
	w.advanceClock(2 * time.Second)
	if c := w.getCall(id); c.State != fsm.Waiting {
		t.Fatalf("call %+v", c)
	}
}

func TestNewLeaderRetriesAttemptsOfEndedSessions(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setFunction("f", 10, 10, "f-0")
	e := w.connectEdge("edge-0", 10)
	id := w.accept("f")
	w.proposeUntilIdle()
	w.index++ // the old leader ended the session, and died before it ended the call
	w.machine.Apply(w.index, raftcmd.Batch{NowUnixMs: w.now.UnixMilli(), Commands: []raftcmd.Command{raftcmd.EndSession{Session: e.ID, Expired: true}}})
	w.changeLeader()
	w.proposeUntilIdle()
	if c := w.getCall(id); c.State != fsm.Waiting || c.LastError != "edge lost" || c.Attempts != 1 {
		t.Fatalf("call %+v", c)
	}
}

func TestWallClockJumpAdvancesRetriesButKeepsSessions(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setFunction("f", 1, 1, "f-0")
	e := w.connectEdge("edge-0", 10)
	id := w.accept("f")
	w.proposeUntilIdle()
	w.respond(e, w.sendGrants(e)[0], 500)
	w.proposeUntilIdle()
	if at := w.assigner.nextTickTime(); at.After(w.now.Add(10 * time.Second)) {
		t.Fatalf("next tick in %s", at.Sub(w.now))
	}
	w.assigner.recheckWallClock(w.now.Add(11 * time.Second)) // as after a jump: only the wall clock is ahead
	w.proposeUntilIdle()
	if c := w.getCall(id); c.State != fsm.Running || c.Attempts != 2 {
		t.Fatalf("call %+v", c)
	}
	if w.assigner.sessions[e.ID] == nil {
		t.Error("the session ended")
	}
}

func TestFailedProposalLosesNoCallsOrSlots(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setFunction("f", 2, 2, "f-0")
	e := w.connectEdge("edge-0", 10)
	a, b := w.accept("f"), w.accept("f")
	w.assigner.onBatchFailed(w.assigner.nextBatch(w.now)) // grants
	if q := w.assigner.queues["f"]; q.usedSlots != 0 || e.load != 0 || len(w.assigner.pendingGrants) != 0 {
		t.Fatalf("left behind: %d slots, load %d", q.usedSlots, e.load)
	}
	w.proposeUntilIdle()
	g := w.sendGrants(e)
	if len(g) != 2 || g[0].ID != a {
		t.Fatalf("grants %v", g)
	}
	w.respond(e, g[0], 200)
	w.respond(e, g[1], 200)
	lost := w.assigner.nextBatch(w.now)
	w.commit(lost.commands...) // committed, but the proposer never learns of it
	w.assigner.onBatchFailed(lost)
	w.proposeUntilIdle()
	if w.getCall(a).State != fsm.Succeeded || w.getCall(b).State != fsm.Succeeded {
		t.Error("results are lost")
	}
	if q := w.assigner.queues["f"]; q.usedSlots != 0 || e.load != 0 || len(e.attempts) != 0 || e.attemptsHash != 0 {
		t.Errorf("left behind: %d slots, load %d", q.usedSlots, e.load)
	}
}

func TestResultWithUnappliedFenceIsNotReportedStale(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	e := w.connectEdge("edge-0", 10)
	var id raftcmd.ID
	if ahead := w.assigner.handleResult(e, &wire.TryResult{Id: id[:], Fence: w.index + 1}, w.now); !ahead {
		t.Error("a lagging node reported a result as stale")
	}
	if ahead := w.assigner.handleResult(e, &wire.TryResult{Id: id[:], Fence: w.index}, w.now); ahead || len(e.stream.outbox) != 2 {
		t.Errorf("an old result was not acknowledged: %v", e.stream.outbox)
	}
}

func TestHeartbeatHashMismatchRequestsGrantList(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setFunction("f", 10, 10, "f-0")
	e := w.connectEdge("edge-0", 10)
	for range 3 {
		w.accept("f")
	}
	w.proposeUntilIdle()
	g := w.sendGrants(e)
	var hash uint64
	for _, r := range g {
		hash += grantHash(r.ID, r.Fence)
	}
	w.assigner.handleHeartbeat(e, &wire.HeldHeartbeat{Count: 3, Hash: hash}, w.now)
	if len(e.stream.outbox) != 0 {
		t.Errorf("hashes match, but the edge was sent %v", e.stream.outbox)
	}
	w.assigner.handleHeartbeat(e, &wire.HeldHeartbeat{Count: 3, Hash: hash + 1}, w.now)
	if len(e.stream.outbox) != 1 || e.stream.outbox[0].message.GetListHeld() == nil {
		t.Errorf("hashes differ, but the edge was sent %v instead of a list request", e.stream.outbox)
	}
}

func TestGrantIsReleasedAfterMissingFromTwoLists(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setFunction("f", 10, 10, "f-0")
	e := w.connectEdge("edge-0", 10)
	id := w.accept("f")
	w.proposeUntilIdle()
	empty := &wire.HeldHeartbeat{Listed: true}
	w.assigner.handleHeartbeat(e, empty, w.now) // not counted, because the grant has not been sent yet
	w.assigner.handleHeartbeat(e, empty, w.now)
	r := w.sendGrants(e)[0]
	w.assigner.handleHeartbeat(e, empty, w.now)
	w.assigner.handleHeartbeat(e, &wire.HeldHeartbeat{Listed: true, Held: []*wire.Held{{Id: r.ID[:], Fence: r.Fence}}}, w.now)
	w.assigner.handleHeartbeat(e, empty, w.now)
	if r.finish != nil {
		t.Fatal("released too early")
	}
	w.assigner.handleHeartbeat(e, empty, w.now)
	w.proposeUntilIdle()
	if c := w.getCall(id); c.State != fsm.Running || c.Fence == r.Fence || c.Attempts != 1 {
		t.Fatalf("call %+v", c)
	}
}

func TestCallsOfDeletedFunctionBecomeDeadLetters(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	e := w.connectEdge("edge-0", 10)
	old := w.accept("gone")
	w.advanceClock(23*time.Hour, e)
	young := w.accept("gone")
	w.advanceClock(2*time.Hour, e)
	expireOrphans := func() {
		w.t.Helper()
		expired := map[raftcmd.ID]bool{}
		for _, p := range w.assigner.findOrphans(w.now) {
			c := w.getCall(p.id)
			if c.EnqueuedUnixMs <= w.now.Add(-24*time.Hour).UnixMilli() {
				expired[p.id] = true
			}
		}
		w.assigner.expireOrphans(expired, w.now)
		w.proposeUntilIdle()
	}
	expireOrphans()
	if c := w.getCall(old); c.State != fsm.Dead || !strings.Contains(c.LastError, "not been in the table") {
		t.Fatalf("old: %+v", c)
	}
	if c := w.getCall(young); c.State != fsm.Queued {
		t.Fatalf("young: %+v", c)
	}
	w.setFunction("gone", 1, 1, "gone-0")
	w.advanceClock(25*time.Hour, e)
	expireOrphans()
	if c := w.getCall(young); c.State != fsm.Running {
		t.Fatalf("young: %+v", c)
	}
}

func TestDemandReportsOnlyChanges(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.assigner.takeDemand(true, w.now)
	w.setFunction("f", 1, 1, "f-0")
	w.accept("f")
	if !w.assigner.demandUrgent {
		t.Error("0 → 1 is not announced")
	}
	d := w.assigner.takeDemand(false, w.now)
	if len(d) != 1 || d[0].GetQueued() != 1 || d[0].GetHasNextTry() {
		t.Fatalf("demand %v", d)
	}
	w.accept("f")
	if w.assigner.demandUrgent {
		t.Error("1 → 2 is announced at once")
	}
	e := w.connectEdge("edge-0", 10)
	w.proposeUntilIdle()
	w.respond(e, w.sendGrants(e)[0], 500)
	w.proposeUntilIdle()
	d = w.assigner.takeDemand(false, w.now)
	if len(d) != 1 || d[0].GetWaiting() != 1 || d[0].GetRunning() != 1 || !d[0].GetHasNextTry() || d[0].GetNextTryInMs() != 10_000 {
		t.Fatalf("demand %v", d)
	}
	if d := w.assigner.takeDemand(false, w.now); len(d) != 0 {
		t.Errorf("nothing changed: %v", d)
	}
	w.advanceClock(11*time.Second, e)
	if d := w.assigner.takeDemand(true, w.now); len(d) != 1 || d[0].GetNextTryInMs() != 0 || d[0].GetWaiting() != 1 {
		t.Errorf("a due call that waits for a slot: %v", d)
	}
}

func TestDemandReportsFitInBusMessages(t *testing.T) {
	t.Parallel()
	var list []*wire.FunctionDemand
	for i := range 3000 {
		list = append(list, &wire.FunctionDemand{Function: fmt.Sprintf("%0253d", i), Queued: 1 << 60, Waiting: 1 << 60, HasNextTry: true, NextTryInMs: 1 << 40})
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
	w := newFixture(t)
	e := w.connectEdge("edge-0", 10)
	var id raftcmd.ID
	for range maxOutboundItems + 1 {
		w.assigner.handleResult(e, &wire.TryResult{Id: id[:]}, w.now)
	}
	if !e.stream.closed {
		t.Error("the stream of an edge that reads nothing is still open")
	}
}
