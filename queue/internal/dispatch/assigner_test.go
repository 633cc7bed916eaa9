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

// These tests drive the assigner, which gives queued async calls to edges. A grant tells an edge to make one attempt at
// a call, and its Fence (the index of the grant's log entry) identifies that attempt. An attempt holds one of its
// function's concurrency slots (usedSlots), and counts toward its edge's load until its outcome is decided.
//
// The numbers passed to setFunction are the concurrency limits in total and per replica, and the names after
// them are the ready replicas. The number passed to connectEdge is the edge's maximum load. Every function
// has a timeout of 30 s, and retries status 500 after 10 s and then 20 s.
func TestBacklogDoesNotStarveOtherFunctions(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("busy", 100, 100, "busy-0")
	fx.setFunction("quiet", 100, 100, "quiet-0")
	for range 50 {
		fx.acceptCall("busy")
	}
	fx.acceptCall("quiet")
	fx.acceptCall("quiet")
	edge := fx.connectEdge("edge-0", 1)
	// Each round, proposeUntilIdle commits the assigner's pending commands, sendGrants returns the grants
	// that the edge receives, and respond reports the function's HTTP status for one of them.
	var order []string
	for range 5 {
		fx.proposeUntilIdle()
		grants := fx.sendGrants(edge)
		if len(grants) != 1 {
			t.Fatalf("got %d grants, want 1 for an edge with a capacity of one", len(grants))
		}
		order = append(order, grants[0].Function)
		fx.respond(edge, grants[0], 200)
	}
	if got, want := strings.Join(order, " "), "busy quiet busy quiet busy"; got != want {
		t.Errorf("functions were served in the order %q, want %q", got, want)
	}
}

func TestCallsAreGrantedInOrderOfAcceptance(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 1, 1, "f-0")
	first, second, third := fx.acceptCall("f"), fx.acceptCall("f"), fx.acceptCall("f")
	edge := fx.connectEdge("edge-0", 10)
	fx.proposeUntilIdle()
	firstGrant := fx.sendGrants(edge)[0]
	// the request was never sent, so the call keeps its queue position
	fx.assigner.finishAttempt(firstGrant, releasedResult("test"), fx.now)
	fx.proposeUntilIdle()
	var order []raftcmd.ID
	for range 3 {
		grants := fx.sendGrants(edge)
		order = append(order, grants[0].ID)
		fx.respond(edge, grants[0], 200)
		fx.proposeUntilIdle()
	}
	if !slices.Equal(order, []raftcmd.ID{first, second, third}) {
		t.Errorf("order of the grants = %v, want %v", order, []raftcmd.ID{first, second, third})
	}
}

func TestLeastLoadedReplicaAndEdgeAreChosen(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 100, 3, "f-0", "f-1", "f-2")
	largeEdge := fx.connectEdge("edge-0", 100)
	smallEdge := fx.connectEdge("edge-1", 2)
	fullEdge := fx.connectEdge("edge-2", 0)
	for range 20 {
		fx.acceptCall("f")
	}
	fx.proposeUntilIdle()
	replicas := map[string]int{}
	for _, r := range fx.assigner.attempts {
		replicas[r.Replica]++
	}
	for _, name := range []string{"f-0", "f-1", "f-2"} {
		if replicas[name] != 3 {
			t.Errorf("replica %s has %d grants, want 3", name, replicas[name])
		}
	}
	if got, want := [3]int{largeEdge.load, smallEdge.load, fullEdge.load}, [3]int{7, 2, 0}; got != want {
		t.Errorf("loads of the large, small and full edge = %v, want %v", got, want)
	}
}

// The function table is synced once it has been received in full.
func TestGrantRequiresSyncedTableAndReadyReplica(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.assigner.tableSynced = false
	fx.setFunction("f", 10, 10, "f-0")
	fx.connectEdge("edge-0", 10)
	fx.acceptCall("f")
	fx.proposeUntilIdle()
	if len(fx.assigner.attempts) != 0 {
		t.Fatalf("%d attempts before the function table is synced, want 0", len(fx.assigner.attempts))
	}
	fx.setFunction("f", 10, 10)
	fx.assigner.markTableSynced(fx.now)
	fx.proposeUntilIdle()
	if len(fx.assigner.attempts) != 0 {
		t.Fatalf("%d attempts without a ready replica, want 0", len(fx.assigner.attempts))
	}
	fx.setFunction("f", 10, 10, "f-0")
	fx.proposeUntilIdle()
	if len(fx.assigner.attempts) != 1 {
		t.Fatalf("%d attempts with a synced table and a ready replica, want 1", len(fx.assigner.attempts))
	}
}

func TestReplicaRemovedBeforeSendDoesNotUseAttempt(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 1, 1, "f-0")
	id := fx.acceptCall("f")
	edge := fx.connectEdge("edge-0", 10)
	fx.proposeUntilIdle()
	fx.setFunction("f", 1, 1, "f-1")
	if grants := fx.sendGrants(edge); len(grants) != 0 {
		t.Fatalf("grants after the replica was replaced = %v, want none yet", grants)
	}
	fx.proposeUntilIdle()
	if got := fx.wantOnlyGrant(edge, id).Replica; got != "f-1" {
		t.Fatalf("the grant is for replica %s, want f-1", got)
	}
	fx.wantAttempts(id, 1)
}

func TestFinishAndNextGrantShareBatch(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 1, 1, "f-0")
	edge := fx.connectEdge("edge-0", 1)
	fx.acceptCall("f")
	fx.acceptCall("f")
	fx.proposeUntilIdle()
	fx.respond(edge, fx.sendGrants(edge)[0], 200)
	b := fx.assigner.takeBatch(fx.now)
	if len(b.finishedAttempts) != 1 {
		t.Fatalf("the batch finishes %d attempts, want 1", len(b.finishedAttempts))
	}
	if len(b.grants) != 1 {
		t.Fatalf("the batch has %d grants, want 1", len(b.grants))
	}
	fx.assigner.onBatchCommitted(b, fx.commit(b.commands...), fx.now)
	outbox := edge.stream.outbox
	if len(outbox) != 2 {
		t.Fatalf("outbox = %v, want an acknowledgement and a grant", outbox)
	}
	if got := outbox[0].message.GetResultAck().GetCode(); got != wire.Code_CODE_OK {
		t.Errorf("code of the acknowledgement = %v, want %v", got, wire.Code_CODE_OK)
	}
	if outbox[1].grant == nil {
		t.Errorf("second item of the outbox = %v, want a grant", outbox[1])
	}
}

func TestAttemptAndCallbackTimeouts(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 10, 10, "f-0")
	edge := fx.connectEdge("edge-0", 10)
	withoutResult, withCallback := fx.acceptCall("f"), fx.acceptCall("f")
	fx.proposeUntilIdle()
	grants := fx.sendGrants(edge)
	// With status 202, the function promises to report its result later, in a callback.
	fx.respond(edge, grants[1], 202)
	fx.proposeUntilIdle()
	fx.wantState("after the 202, the call", withCallback, fsm.AwaitingCallback)
	if edge.attempts[withCallback] != nil {
		t.Fatal("the edge still holds the attempt after the 202")
	}
	if got := fx.assigner.queues["f"].usedSlots; got != 2 {
		t.Fatalf("used slots after the 202 = %d, want 2", got)
	}
	// Passing edge to advanceClock keeps its session alive.
	fx.advanceClock(29*time.Second, edge)
	fx.wantState("after 29s, the call without a result", withoutResult, fsm.Running)
	fx.wantState("after 29s, the call without its callback", withCallback, fsm.AwaitingCallback)
	fx.advanceClock(2*time.Second, edge)
	c := fx.wantState("after 31s, the call without its callback", withCallback, fsm.Delayed)
	if want := "no callback within 30s (DefaultAsync.HttpTimeout"; !strings.HasPrefix(c.LastError, want) {
		t.Fatalf("LastError = %q, want the prefix %q", c.LastError, want)
	}
	fx.wantAttempts(withCallback, 1)
	fx.wantState("within timeoutGrace, the call without a result", withoutResult, fsm.Running)
	fx.advanceClock(5*time.Second, edge)
	c = fx.wantState("after timeoutGrace, the call without a result", withoutResult, fsm.Delayed)
	if want := "no result within 30s (DefaultAsync.HttpTimeout"; !strings.HasPrefix(c.LastError, want) {
		t.Fatalf("LastError = %q, want the prefix %q", c.LastError, want)
	}
}

func TestNewLeaderRestartsTimeouts(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 10, 10, "f-0")
	edge := fx.connectEdge("edge-0", 10)
	id := fx.acceptCall("f")
	fx.proposeUntilIdle()
	fx.respond(edge, fx.sendGrants(edge)[0], 202)
	fx.proposeUntilIdle()
	// The edge's session expires after 4 s without a heartbeat, and the edge sends none from here on.
	fx.advanceClock(3 * time.Second)
	fx.changeLeader()
	fx.advanceClock(3 * time.Second)
	if fx.assigner.sessions[edge.ID] == nil {
		t.Fatal("the session expired before a full TTL under the new leader")
	}
	fx.advanceClock(2 * time.Second)
	if s, _ := fx.machine.Session(edge.ID); !s.Expired {
		t.Fatal("a session without heartbeats did not expire")
	}
	fx.advanceClock(24 * time.Second)
	fx.wantState("29s after the change of leader, the call", id, fsm.AwaitingCallback)
	fx.advanceClock(2 * time.Second)
	fx.wantState("31s after the change of leader, the call", id, fsm.Delayed)
}

func TestNewLeaderRetriesAttemptsOfEndedSessions(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 10, 10, "f-0")
	edge := fx.connectEdge("edge-0", 10)
	id := fx.acceptCall("f")
	fx.proposeUntilIdle()
	fx.lastLogIndex++ // the old leader ended the session, and died before it ended the call
	fx.machine.Apply(fx.lastLogIndex, raftcmd.Batch{
		NowUnixMs: fx.now.UnixMilli(),
		Commands:  []raftcmd.Command{raftcmd.EndSession{Session: edge.ID, Expired: true}},
	})
	fx.changeLeader()
	fx.proposeUntilIdle()
	c := fx.wantState("the call of the ended session", id, fsm.Delayed)
	if want := "edge lost"; c.LastError != want {
		t.Fatalf("LastError = %q, want %q", c.LastError, want)
	}
	fx.wantAttempts(id, 1)
}

func TestWallClockJumpAdvancesRetriesButKeepsSessions(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 1, 1, "f-0")
	edge := fx.connectEdge("edge-0", 10)
	id := fx.acceptCall("f")
	fx.proposeUntilIdle()
	fx.respond(edge, fx.sendGrants(edge)[0], 500)
	fx.proposeUntilIdle()
	if at := fx.assigner.nextTickTime(); at.After(fx.now.Add(10 * time.Second)) {
		t.Fatalf("the next tick is in %s, want at most 10s", at.Sub(fx.now))
	}
	fx.assigner.recheckWallClock(fx.now.Add(11 * time.Second)) // as after a jump: only the wall clock is ahead
	fx.proposeUntilIdle()
	fx.wantState("after the jump, the call", id, fsm.Running)
	fx.wantAttempts(id, 2)
	if fx.assigner.sessions[edge.ID] == nil {
		t.Error("the jump of the wall clock ended the edge's session")
	}
}

func TestFailedProposalLosesNoCallsOrSlots(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 2, 2, "f-0")
	edge := fx.connectEdge("edge-0", 10)
	a, b := fx.acceptCall("f"), fx.acceptCall("f")
	fx.assigner.onBatchFailed(fx.assigner.takeBatch(fx.now)) // the failed batch held the two grants
	fx.wantSlotsReleased("f", edge)
	if n := len(fx.assigner.pendingGrants); n != 0 {
		t.Fatalf("%d grants are pending after their batch failed, want 0", n)
	}
	fx.proposeUntilIdle()
	grants := fx.sendGrants(edge)
	if len(grants) != 2 {
		t.Fatalf("got %d grants, want 2", len(grants))
	}
	if grants[0].ID != a {
		t.Fatalf("the first grant is for call %s, want %s", grants[0].ID, a)
	}
	fx.respond(edge, grants[0], 200)
	fx.respond(edge, grants[1], 200)
	unacknowledged := fx.assigner.takeBatch(fx.now)
	fx.commit(unacknowledged.commands...) // committed, but the proposer never learns of it
	fx.assigner.onBatchFailed(unacknowledged)
	fx.proposeUntilIdle()
	fx.wantState("the first call", a, fsm.Succeeded)
	fx.wantState("the second call", b, fsm.Succeeded)
	fx.wantSlotsReleased("f", edge)
	if len(edge.attempts) != 0 {
		t.Errorf("the edge holds %d attempts, want 0", len(edge.attempts))
	}
	if edge.attemptsHash != 0 {
		t.Errorf("hash of the edge's attempts = %x, want 0", edge.attemptsHash)
	}
}

// If a result's fence is beyond the last log entry that this node has applied, the node may not have seen the
// grant yet. It must not tell the edge that the attempt is over.
func TestResultFromUnappliedLogEntryIsNotReportedStale(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	edge := fx.connectEdge("edge-0", 10)
	var id raftcmd.ID
	if isFenceUnapplied := fx.assigner.handleResult(edge, &wire.TryResult{Id: id[:], Fence: fx.lastLogIndex + 1},
		fx.now); !isFenceUnapplied {
		t.Error("a lagging node reported a result as stale")
	}
	oldResult := &wire.TryResult{Id: id[:], Fence: fx.lastLogIndex}
	if isFenceUnapplied := fx.assigner.handleResult(edge, oldResult, fx.now); isFenceUnapplied {
		t.Error("the fence of the last applied entry was reported as unapplied")
	}
	if len(edge.stream.outbox) != 2 {
		t.Errorf("outbox = %v, want the welcome message and the acknowledgement of the old result", edge.stream.outbox)
	}
}

// An edge's heartbeat (HeldHeartbeat) carries the count and hash of the grants that it holds. If they differ
// from the leader's, the leader asks for the full list with ListHeld.
func TestHeartbeatHashMismatchRequestsGrantList(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 10, 10, "f-0")
	edge := fx.connectEdge("edge-0", 10)
	for range 3 {
		fx.acceptCall("f")
	}
	fx.proposeUntilIdle()
	grants := fx.sendGrants(edge)
	var hash uint64
	for _, r := range grants {
		hash += grantHash(r.ID, r.Fence)
	}
	fx.assigner.handleHeartbeat(edge, &wire.HeldHeartbeat{Count: 3, Hash: hash}, fx.now)
	if len(edge.stream.outbox) != 0 {
		t.Errorf("outbox after a matching hash = %v, want it empty", edge.stream.outbox)
	}
	fx.assigner.handleHeartbeat(edge, &wire.HeldHeartbeat{Count: 3, Hash: hash + 1}, fx.now)
	if len(edge.stream.outbox) != 1 {
		t.Fatalf("outbox after a different hash = %v, want one message", edge.stream.outbox)
	}
	if got := edge.stream.outbox[0].message; got.GetListHeld() == nil {
		t.Errorf("message after a different hash = %v, want a list request", got)
	}
}

// To release a grant is to undo it without counting the attempt, so that the call can be granted again.
func TestGrantMissingFromTwoConsecutiveHeartbeatsIsReleased(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 10, 10, "f-0")
	edge := fx.connectEdge("edge-0", 10)
	id := fx.acceptCall("f")
	fx.proposeUntilIdle()
	emptyGrantList := &wire.HeldHeartbeat{Listed: true}       // a heartbeat with the edge's full list of grants
	fx.assigner.handleHeartbeat(edge, emptyGrantList, fx.now) // not counted, because the grant has not been sent yet
	fx.assigner.handleHeartbeat(edge, emptyGrantList, fx.now)
	r := fx.sendGrants(edge)[0]
	fx.assigner.handleHeartbeat(edge, emptyGrantList, fx.now)
	fx.assigner.handleHeartbeat(edge, &wire.HeldHeartbeat{
		Listed: true,
		Held:   []*wire.Held{{Id: r.ID[:], Fence: r.Fence}},
	}, fx.now)
	fx.assigner.handleHeartbeat(edge, emptyGrantList, fx.now)
	if r.finishCommand != nil {
		t.Fatal("the grant was released before two consecutive heartbeats had omitted it")
	}
	fx.assigner.handleHeartbeat(edge, emptyGrantList, fx.now)
	fx.proposeUntilIdle()
	c := fx.wantState("after its grant was released, the call", id, fsm.Running)
	if c.Fence == r.Fence {
		t.Fatalf("Fence is still %d, want that of a new grant", c.Fence)
	}
	fx.wantAttempts(id, 1)
}

func TestCallsOfDeletedFunctionBecomeDeadLetters(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	edge := fx.connectEdge("edge-0", 10)
	oldCall := fx.acceptCall("gone")
	fx.advanceClock(23*time.Hour, edge)
	youngCall := fx.acceptCall("gone")
	fx.advanceClock(2*time.Hour, edge)
	// Orphans are calls whose function is not in the function table. They become dead letters after 24 hours.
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
	old := fx.getCall(oldCall)
	if old.State != fsm.Dead {
		t.Fatalf("state of the old call = %v, want %v", old.State, fsm.Dead)
	}
	if want := "has not existed for"; !strings.Contains(old.LastError, want) {
		t.Fatalf("LastError of the old call = %q, want it to contain %q", old.LastError, want)
	}
	if c := fx.getCall(youngCall); c.State != fsm.Queued {
		t.Fatalf("young call = %+v, want state %v", c, fsm.Queued)
	}
	fx.setFunction("gone", 1, 1, "gone-0")
	fx.advanceClock(25*time.Hour, edge)
	expireOrphans()
	if c := fx.getCall(youngCall); c.State != fsm.Running {
		t.Fatalf("young call = %+v, want state %v", c, fsm.Running)
	}
}

// Demand is a function's call counts, which the leader reports to the scaler. Waiting counts the delayed
// calls, and NextTryInMs is the time until the first is due. With true, takeDemand includes unchanged
// functions too.
func TestDemandReportsOnlyChanges(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.assigner.takeDemand(true, fx.now)
	fx.setFunction("f", 1, 1, "f-0")
	fx.acceptCall("f")
	// A count that reaches or leaves zero is urgent: it is reported without waiting for the next periodic
	// report.
	if !fx.assigner.demandReportUrgent {
		t.Error("the first queued call did not make the demand report urgent")
	}
	demands := fx.assigner.takeDemand(false, fx.now)
	if len(demands) != 1 {
		t.Fatalf("demand after the first call = %v, want one function", demands)
	}
	if got := demands[0].GetQueued(); got != 1 {
		t.Fatalf("Queued after the first call = %d, want 1", got)
	}
	if demands[0].GetHasNextTry() {
		t.Fatal("HasNextTry after the first call = true, want false")
	}
	fx.acceptCall("f")
	if fx.assigner.demandReportUrgent {
		t.Error("the second queued call made the demand report urgent, want it left to the periodic report")
	}
	edge := fx.connectEdge("edge-0", 10)
	fx.proposeUntilIdle()
	fx.respond(edge, fx.sendGrants(edge)[0], 500)
	fx.proposeUntilIdle()
	demands = fx.assigner.takeDemand(false, fx.now)
	if len(demands) != 1 {
		t.Fatalf("demand after the failed attempt = %v, want one function", demands)
	}
	if got := demands[0].GetWaiting(); got != 1 {
		t.Fatalf("Waiting after the failed attempt = %d, want 1", got)
	}
	if got := demands[0].GetRunning(); got != 1 {
		t.Fatalf("Running after the failed attempt = %d, want 1", got)
	}
	if !demands[0].GetHasNextTry() {
		t.Fatal("HasNextTry after the failed attempt = false, want true")
	}
	if got := demands[0].GetNextTryInMs(); got != 10_000 {
		t.Fatalf("NextTryInMs after the failed attempt = %d, want 10000", got)
	}
	if demands := fx.assigner.takeDemand(false, fx.now); len(demands) != 0 {
		t.Errorf("demand without a change = %v, want none", demands)
	}
	fx.advanceClock(11*time.Second, edge)
	demands = fx.assigner.takeDemand(true, fx.now)
	if len(demands) != 1 {
		t.Fatalf("demand while a due call waits for a slot = %v, want one function", demands)
	}
	if got := demands[0].GetNextTryInMs(); got != 0 {
		t.Errorf("NextTryInMs while a due call waits for a slot = %d, want 0", got)
	}
	if got := demands[0].GetWaiting(); got != 1 {
		t.Errorf("Waiting while a due call waits for a slot = %d, want 1", got)
	}
}

func TestDemandReportsFitInBusMessages(t *testing.T) {
	t.Parallel()
	var demands []*wire.FunctionDemand
	for i := range 3000 {
		demands = append(demands, &wire.FunctionDemand{
			Function:    fmt.Sprintf("%0253d", i),
			Queued:      1 << 60,
			Waiting:     1 << 60,
			HasNextTry:  true,
			NextTryInMs: 1 << 40,
		})
	}
	// true asks for a full report, which is sent even if it is empty, instead of a report of changes.
	reports, n := splitReport(demands, true), 0
	for i, r := range reports {
		r.Node, r.Term, r.Sequence = strings.Repeat("n", 253), 1<<60, 1<<60
		if size := proto.Size(r); size > wire.MaxBusMessage {
			t.Errorf("part %d has %d bytes, want at most %d", i, size, wire.MaxBusMessage)
		}
		if int(r.GetPart()) != i {
			t.Errorf("Part = %d, want %d", r.GetPart(), i)
		}
		if int(r.GetParts()) != len(reports) {
			t.Errorf("Parts of part %d = %d, want %d", i, r.GetParts(), len(reports))
		}
		n += len(r.GetFunctions())
	}
	if n != len(demands) {
		t.Errorf("the parts hold %d functions, want %d", n, len(demands))
	}
	if len(reports) < 10 {
		t.Errorf("the report has %d parts, want at least 10", len(reports))
	}
	empty := splitReport(nil, true)
	if len(empty) != 1 {
		t.Fatalf("empty full report = %v, want one part", empty)
	}
	if got := empty[0].GetParts(); got != 1 {
		t.Errorf("Parts of an empty full report = %d, want 1", got)
	}
	if none := splitReport(nil, false); len(none) != 0 {
		t.Errorf("report of no changes = %v, want no parts", none)
	}
}

func TestStreamIsClosedWhenSendQueueOverflows(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	edge := fx.connectEdge("edge-0", 10)
	var id raftcmd.ID
	for range maxOutboundItems + 1 {
		fx.assigner.handleResult(edge, &wire.TryResult{Id: id[:]}, fx.now)
	}
	if !edge.stream.closed {
		t.Error("the stream of an edge that reads nothing is still open")
	}
}
