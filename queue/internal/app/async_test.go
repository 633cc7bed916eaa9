package app

import (
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	stateSucceeded = wire.CallState_CALL_STATE_SUCCEEDED
	stateDead      = wire.CallState_CALL_STATE_DEAD
)

func withRetryDelays(seconds ...int) func(*function.Specification) {
	return func(s *function.Specification) {
		s.Configuration.DefaultAsync.TimeoutRetries = seconds
		s.Configuration.DefaultAsync.HttpStatusRetries = []int{500, 503}
	}
}

func TestAsyncCallSucceeds(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	leader := c.waitForLeader()
	client := c.clientAs("edge", leader)
	c.putFunction("fibonacci", nil, "fibonacci-0")
	id := c.submitCall(client, "fibonacci")
	e := c.attachEdge(leader, "edge-0", "a", 10)
	g := e.nextGrant()
	if string(g.GetId()) != string(id) || g.GetReplica() != "fibonacci-0" || g.GetTryNumber() != 1 || g.GetFence() == 0 ||
		!strings.HasPrefix(string(g.GetPayload()), "payload of ") || g.GetSize() != uint64(len(g.GetPayload())) ||
		g.GetDeadlineMs() == 0 {
		t.Fatalf("grant %v", g)
	}
	if call := c.getCall(client, id, 0); call.GetState() != wire.CallState_CALL_STATE_RUNNING {
		t.Fatalf("call %v", call)
	}
	e.respond(g, 200)
	e.expectAck(g, wire.Code_CODE_OK)
	if call := c.waitForFinalState(client, id, stateSucceeded, 1); call.GetLastStatus() != 200 || call.GetMaxTries() == 0 {
		t.Fatalf("call %v", call)
	}
	e.respond(g, 500) // a late duplicate result
	e.expectAck(g, wire.Code_CODE_STALE)
	if repeat := c.submit(client, acceptOp(id, "fibonacci", "x"))[0]; !repeat.GetRepeated() ||
		repeat.GetCode() != wire.Code_CODE_OK {
		t.Fatalf("repeat %v", repeat)
	}
	text := leader.scrapeMetrics(t)
	for _, line := range []string{
		`slimfaas_async_accepted_total{function="fibonacci"} 1`, `slimfaas_async_succeeded_total{function="fibonacci"} 1`,
		`slimfaas_async_running{function="fibonacci"} 0`, `slimfaas_function_queue_ready_items{function="fibonacci"} 0`,
		`slimfaas_queue_leader 1`, `slimfaas_queue_applied_index `,
	} {
		if !strings.Contains(text, line) {
			t.Errorf("metrics lack %q", line)
		}
	}
}

func TestRetryWaitsForDelayAndLastFailureIsPermanent(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	leader := c.waitForLeader()
	client := c.clientAs("edge", leader)
	c.putFunction("f", withRetryDelays(1), "f-0")
	e := c.attachEdge(leader, "edge-0", "a", 10)
	id := c.submitCall(client, "f")
	g := e.nextGrant()
	begin := time.Now()
	e.respond(g, 503)
	e.expectAck(g, wire.Code_CODE_OK)
	if call := c.getCall(client, id, 0); call.GetState() != wire.CallState_CALL_STATE_WAITING ||
		call.GetNextTryUnixMs() == 0 {
		t.Fatalf("call %v", call)
	}
	again := e.nextGrant()
	if waited := time.Since(begin); waited < 990*time.Millisecond || waited > 2500*time.Millisecond {
		t.Errorf("the retry came after %s", waited)
	}
	if again.GetTryNumber() != 2 || again.GetMaxTries() != 2 || again.GetFence() == g.GetFence() {
		t.Fatalf("grant %v", again)
	}
	e.sendResult(again, wire.TryOutcome_TRY_OUTCOME_NO_ANSWER, 0)
	e.expectAck(again, wire.Code_CODE_OK)
	if call := c.waitForFinalState(client, id, stateDead, 2); call.GetLastError() != "no answer" {
		t.Fatalf("call %v", call)
	}
}

func TestNonRetryableStatusFailsPermanently(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	leader := c.waitForLeader()
	client := c.clientAs("edge", leader)
	c.putFunction("f", withRetryDelays(1), "f-0")
	e := c.attachEdge(leader, "edge-0", "a", 10)
	id := c.submitCall(client, "f")
	e.respond(e.nextGrant(), 404)
	if call := c.waitForFinalState(client, id, stateDead, 1); call.GetLastError() != "status 404 is not retried" ||
		call.GetLastStatus() != 404 {
		t.Fatalf("call %v", call)
	}
}

func TestReleasedGrantIsRedeliveredWithoutCountingAttempt(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	leader := c.waitForLeader()
	client := c.clientAs("edge", leader)
	c.putFunction("f", withRetryDelays(), "f-0")
	e := c.attachEdge(leader, "edge-0", "a", 10)
	id := c.submitCall(client, "f")
	g := e.nextGrant()
	e.sendResult(g, wire.TryOutcome_TRY_OUTCOME_RELEASED, 0)
	e.expectAck(g, wire.Code_CODE_OK)
	again := e.nextGrant()
	if again.GetTryNumber() != 1 || again.GetFence() == g.GetFence() {
		t.Fatalf("grant %v", again)
	}
	e.respond(again, 200)
	c.waitForFinalState(client, id, stateSucceeded, 1)
}

func TestFunctionAndReplicaConcurrencyLimits(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	leader := c.waitForLeader()
	client := c.clientAs("edge", leader)
	c.putFunction("f", func(s *function.Specification) {
		s.NumberParallelRequest, s.NumberParallelRequestPerPod = 3, 2
	}, "f-0", "f-1")
	e := c.attachEdge(leader, "edge-0", "a", 100)
	for range 5 {
		c.submitCall(client, "f")
	}
	grantsPerReplica := map[string]int{}
	var first *wire.Grant
	for range 3 {
		g := e.nextGrant()
		grantsPerReplica[g.GetReplica()]++
		first = g
	}
	if grantsPerReplica["f-0"]+grantsPerReplica["f-1"] != 3 || grantsPerReplica["f-0"] > 2 || grantsPerReplica["f-1"] > 2 {
		t.Fatalf("slots %v", grantsPerReplica)
	}
	e.expectNoGrant("a fourth grant", 100*time.Millisecond)
	e.respond(first, 200)
	if g := e.nextGrant(); g.GetReplica() != first.GetReplica() {
		t.Errorf("the free slot is at %s, the grant for %s", first.GetReplica(), g.GetReplica())
	}
}

func TestCallbackAfterA202(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	leader := c.waitForLeader()
	client := c.clientAs("edge", leader)
	c.putFunction("f", func(s *function.Specification) { s.NumberParallelRequest = 1 }, "f-0")
	e := c.attachEdge(leader, "edge-0", "a", 10)
	id, next := c.submitCall(client, "f"), c.submitCall(client, "f")
	g := e.nextGrant()
	e.respond(g, 202)
	e.expectAck(g, wire.Code_CODE_OK)
	if call := c.getCall(client, id, 0); call.GetState() != wire.CallState_CALL_STATE_AWAITING {
		t.Fatalf("call %v", call)
	}
	e.expectNoGrant("a grant while the slot is kept", 100*time.Millisecond)
	if r := c.submit(client, callbackOp(id, "other", true), callbackOp(newID(), "f",
		true)); r[0].GetCode() != wire.Code_CODE_NOT_FOUND || r[1].GetCode() != wire.Code_CODE_NOT_FOUND {
		t.Fatalf("results %v", r)
	}
	if r := c.submit(client, callbackOp(id, "f", true))[0]; r.GetCode() != wire.Code_CODE_OK {
		t.Fatalf("result %v", r)
	}
	c.waitForFinalState(client, id, stateSucceeded, 1)
	if g := e.nextGrant(); string(g.GetId()) != string(next) {
		t.Fatalf("grant %v", g)
	}
	if r := c.submit(client, callbackOp(id, "f", true))[0]; r.GetCode() != wire.Code_CODE_NOT_FOUND {
		t.Fatalf("second callback: %v", r)
	}
}

func TestCallbackBeforeThe202MakesTheResultStale(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	leader := c.waitForLeader()
	client := c.clientAs("edge", leader)
	c.putFunction("f", withRetryDelays(), "f-0")
	e := c.attachEdge(leader, "edge-0", "a", 10)
	id := c.submitCall(client, "f")
	g := e.nextGrant()
	if r := c.submit(client, callbackOp(id, "f", false))[0]; r.GetCode() != wire.Code_CODE_OK {
		t.Fatalf("result %v", r)
	}
	if w := e.nextMessage("withdraw").GetWithdraw(); w.GetFence() != g.GetFence() {
		t.Fatalf("withdraw %v", w)
	}
	e.respond(g, 202)
	e.expectAck(g, wire.Code_CODE_STALE)
	c.waitForFinalState(client, id, stateDead, 1) // a failure callback counts as status 500, and no retries are configured
}

func TestCallsOfDisconnectedEdgeAreRedelivered(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	leader := c.waitForLeader()
	client := c.clientAs("edge", leader)
	c.putFunction("f", withRetryDelays(0, 0), "f-0")
	lost := c.attachEdge(leader, "edge-0", "a", 10)
	id := c.submitCall(client, "f")
	lost.nextGrant()
	begin := time.Now()
	lost.cancel()
	e := c.attachEdge(leader, "edge-1", "b", 10)
	g := e.nextGrant()
	if took := time.Since(begin); took > 8*time.Second {
		t.Errorf("redelivered after %s", took)
	}
	if string(g.GetId()) != string(id) || g.GetTryNumber() != 2 {
		t.Fatalf("grant %v", g)
	}
	e.respond(g, 200)
	c.waitForFinalState(client, id, stateSucceeded, 2)
}

func TestRestartedEdgeEndsOldSessionImmediately(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	leader := c.waitForLeader()
	client := c.clientAs("edge", leader)
	c.putFunction("f", withRetryDelays(0), "f-0")
	old := c.attachEdge(leader, "edge-0", "a", 10)
	c.submitCall(client, "f")
	old.nextGrant()
	begin := time.Now()
	e := c.attachEdge(leader, "edge-0", "b", 10)
	if g := e.nextGrant(); g.GetTryNumber() != 2 || time.Since(begin) > 2*time.Second {
		t.Fatalf("grant %v after %s", g, time.Since(begin))
	}
	if e.welcome.GetSession() == old.welcome.GetSession() {
		t.Error("same session")
	}
}

func TestGrantMissingFromHeartbeatIsReleased(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	leader := c.waitForLeader()
	client := c.clientAs("edge", leader)
	c.putFunction("f", func(s *function.Specification) { s.NumberParallelRequest = 2 }, "f-0")
	e := c.attachEdge(leader, "edge-0", "a", 10)
	c.submitCall(client, "f")
	c.submitCall(client, "f")
	kept, dropped := e.nextGrant(), e.nextGrant()
	held := &wire.Held{Id: kept.GetId(), Fence: kept.GetFence()}
	// The queue ignores a list that arrives while it is still sending the grant, so the edge repeats the list
	// whenever the queue asks for it.
	e.sendHeldList(held)
	e.sendHeldList(held)
	var again *wire.Grant
	for again == nil {
		down := e.nextMessage("the dropped call's next grant")
		if down.GetListHeld() != nil {
			e.sendHeldList(held)
		}
		again = down.GetGrant()
	}
	if string(again.GetId()) != string(dropped.GetId()) || again.GetTryNumber() != 1 {
		t.Fatalf("grant %v", again)
	}
	e.send(&wire.DeliverUp{Up: &wire.DeliverUp_Heartbeat{Heartbeat: &wire.HeldHeartbeat{Count: 7, Hash: 7}}})
	for e.nextMessage("a request for the list").GetListHeld() == nil {
	}
}

func TestLargePayloadIsDeliveredInFrames(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	leader := c.waitForLeader()
	client := c.clientAs("edge", leader)
	c.putFunction("f", nil, "f-0")
	e := c.attachEdge(leader, "edge-0", "a", 10)
	payload := strings.Repeat("0123456789abcdef", 900<<10/16)
	id := newID()
	ops := []*wire.Op{
		{
			Op: &wire.Op_Accept{
				Accept: &wire.Accept{Id: id, Function: "f", Payload: []byte(payload[:wire.MaxFrame]), Size: uint64(len(payload))},
			},
		},
	}
	for at := wire.MaxFrame; at < len(payload); at += wire.MaxFrame {
		ops = append(ops, &wire.Op{Op: &wire.Op_AcceptFrame{AcceptFrame: &wire.AcceptFrame{
			Id: id, Offset: uint64(at), Data: []byte(payload[at:min(at+wire.MaxFrame, len(payload))]),
		}}})
	}
	for _, r := range c.submit(client, ops...) {
		if r.GetCode() != wire.Code_CODE_OK {
			t.Fatalf("result %v", r)
		}
	}
	g := e.nextGrant()
	got := string(g.GetPayload())
	for len(got) < len(payload) {
		f := e.nextMessage("frame").GetGrantFrame()
		if f.GetOffset() != uint64(len(got)) || f.GetFence() != g.GetFence() {
			t.Fatalf("frame at %d, have %d", f.GetOffset(), len(got))
		}
		got += string(f.GetData())
	}
	if got != payload || g.GetSize() != uint64(len(payload)) {
		t.Error("the payload has changed on its way")
	}
}

func TestFullQueueRejectsNewCallsButAcceptsDuplicates(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, func(config *Config) { config.MaxUnfinished = 2 })
	client := c.clientAs("edge", c.waitForLeader())
	first := c.submitCall(client, "f")
	r := c.submit(client, acceptOp(newID(), "f", "x"), acceptOp(newID(), "f", "x"), acceptOp(first, "f", "x"),
		callbackOp(newID(), "f", true))
	for i, want := range []wire.Code{wire.Code_CODE_OK, wire.Code_CODE_FULL, wire.Code_CODE_OK, wire.Code_CODE_NOT_FOUND} {
		if r[i].GetCode() != want {
			t.Errorf("operation %d: %v, want %s", i, r[i], want)
		}
	}
	if !r[2].GetRepeated() {
		t.Error("the repeat is not recognised")
	}
}

func TestMalformedOperationsAreRejectedIndividually(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	client := c.clientAs("edge", c.waitForLeader())
	good := newID()
	late := acceptOp(newID(), "f", "x")
	late.GetAccept().DelayMs = uint64(wire.MaxDelay.Milliseconds()) + 1
	unhashed := acceptOp(newID(), "f", "x")
	unhashed.GetAccept().IdempotencyKey = "k"
	long := acceptOp(newID(), "f", "x")
	long.GetAccept().IdempotencyKey, long.GetAccept().RequestHash = strings.Repeat("k", 201), make([]byte, 16)
	big := acceptOp(newID(), "f", "x")
	big.GetAccept().Size = wire.MaxPayload + 1
	ops := []*wire.Op{
		acceptOp([]byte("short"), "f", "x"), acceptOp(newID(), "", "x"), acceptOp(newID(), strings.Repeat("f", 254), "x"),
		late, big, unhashed, long,
		{}, {Op: &wire.Op_AcceptFrame{AcceptFrame: &wire.AcceptFrame{Id: newID()}}}, acceptOp(good, "f", "x"),
	}
	want := []wire.Code{
		wire.Code_CODE_INVALID, wire.Code_CODE_INVALID, wire.Code_CODE_INVALID, wire.Code_CODE_INVALID,
		wire.Code_CODE_TOO_LARGE,
		wire.Code_CODE_INVALID, wire.Code_CODE_INVALID,
		wire.Code_CODE_INVALID, wire.Code_CODE_INVALID, wire.Code_CODE_OK,
	}
	results := c.submit(client, ops...)
	for i, r := range results {
		if r.GetCode() != want[i] {
			t.Errorf("operation %d: %v, want %s", i, r, want[i])
		}
	}
	if !strings.Contains(results[3].GetDetail(), "720h") {
		t.Errorf("detail %q", results[3].GetDetail())
	}
	if call := c.getCall(client, good, 0); call.GetState() != wire.CallState_CALL_STATE_QUEUED {
		t.Errorf("call %v", call)
	}
}
