package app

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

// These tests follow an async call from its submission (the Accept operation) to its final state. clientAs("edge",
// node) returns a client that authenticates as an edge.

const (
	stateWaiting   = wire.CallState_CALL_STATE_WAITING
	stateCancelled = wire.CallState_CALL_STATE_CANCELLED
)

// submitCallWith submits a call of function, after edit has changed the request, and returns the call's ID.
// It fails the test if the call is refused or is a duplicate (Repeated).
func (c *cluster) submitCallWith(
	client wireconnect.QueueServiceClient, function string, edit func(*wire.Accept),
) []byte {
	c.t.Helper()
	id := newID()
	op := acceptOp(id, function, "x")
	edit(op.GetAccept())
	if r := c.submit(client, op)[0]; r.GetCode() != wire.Code_CODE_OK || r.GetRepeated() {
		c.t.Fatalf("accept: %v", r)
	}
	return id
}

// withIdempotencyKey sets a call's idempotency key, and fills its request hash with the byte hash. A call
// that reuses a key is a duplicate if the hashes are equal, and a conflict otherwise.
func withIdempotencyKey(key string, hash byte) func(*wire.Accept) {
	return func(a *wire.Accept) {
		a.IdempotencyKey, a.RequestHash = key, bytes.Repeat([]byte{hash}, wire.RequestHashSize)
	}
}

func TestIdempotencyKeyDeduplicatesAndDetectsConflicts(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		// A single node, with room for two idempotency keys and three unfinished calls.
		c := newCluster(t, 1, func(config *Config) { config.MaxKeys, config.MaxUnfinished = 2, 3 })
		client := c.clientAs("edge", c.waitForLeader())
		first := c.submitCallWith(client, "f", withIdempotencyKey("k", 1))
		c.submitCallWith(client, "g", withIdempotencyKey("k", 1))
		c.submitCall(client, "f") // now the queue is full, too
		duplicate := acceptOp(newID(), "f", "x")
		conflicting := acceptOp(newID(), "f", "y")
		withNewKey := acceptOp(newID(), "f", "x")
		withIdempotencyKey("k", 1)(duplicate.GetAccept())
		withIdempotencyKey("k", 2)(conflicting.GetAccept())
		withIdempotencyKey("new", 1)(withNewKey.GetAccept())
		r := c.submit(client, duplicate, conflicting)
		if r[0].GetCode() != wire.Code_CODE_OK || !r[0].GetRepeated() || !bytes.Equal(r[0].GetId(), first) {
			t.Errorf("the same request: %v", r[0])
		}
		if r[1].GetCode() != wire.Code_CODE_CONFLICT {
			t.Errorf("another request: %v", r[1])
		}
		c.submit(client, &wire.Op{Op: &wire.Op_Cancel{Cancel: &wire.Cancel{Id: first}}})
		if r := c.submit(client, withNewKey)[0]; r.GetCode() != wire.Code_CODE_FULL ||
			!strings.Contains(r.GetDetail(), "keys") {
			t.Errorf("a key too many: %v", r)
		}
		c.submitCall(client, "f") // the key limit does not affect calls without a key
		if text := c.waitForLeader().scrapeMetrics(t); !strings.Contains(text,
			`slimfaas_async_accepted_total{function="f"} 3`) ||
			!strings.Contains(text, "slimfaas_queue_idempotency_keys 2") {
			t.Error("repeats and refusals were counted, or keys were not")
		}
	})
}

func TestRepeatedFormIsDuplicateAlsoAcrossUpgrade(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		client := c.clientAs("edge", c.waitForLeader())
		withForm := func(key string, exact, form byte) func(*wire.Accept) {
			return func(a *wire.Accept) {
				withIdempotencyKey(key, exact)(a)
				a.FormHash = bytes.Repeat([]byte{form}, wire.RequestHashSize)
			}
		}
		ofOlderRelease := c.submitCallWith(client, "f", withIdempotencyKey("old", 1))
		first := c.submitCallWith(client, "f", withForm("new", 1, 9))
		for name, repeat := range map[string]struct {
			edit   func(*wire.Accept)
			wantID []byte // nil for a conflict
		}{
			"same bytes after the upgrade": {withForm("old", 1, 9), ofOlderRelease},
			"same bytes":                   {withForm("new", 1, 9), first},
			"other boundary":               {withForm("new", 2, 9), first},
			"other file":                   {withForm("new", 3, 8), nil},
		} {
			op := acceptOp(newID(), "f", "x")
			repeat.edit(op.GetAccept())
			r := c.submit(client, op)[0]
			if isConflict := r.GetCode() == wire.Code_CODE_CONFLICT; !bytes.Equal(r.GetId(), repeat.wantID) ||
				isConflict != (repeat.wantID == nil) {
				t.Errorf("%s: result = %v, want the ID %x, or a conflict without one", name, r, repeat.wantID)
			}
		}
	})
}

func TestDelayedCallCanBeCancelled(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		client := c.clientAs("edge", leader)
		// The function f has no retries and one ready replica, f-0.
		c.putFunction("f", withRetryDelays(), "f-0")
		// The edge's incarnation is "a", and it accepts 10 attempts at once.
		edge := c.attachEdge(leader, "edge-0", "a", 10)
		id := c.submitCallWith(client, "f", func(a *wire.Accept) { a.DelayMs = 60_000 })
		start := time.Now()
		shortDelayID := c.submitCallWith(client, "f", func(a *wire.Accept) { a.DelayMs = 300 })
		if grant := edge.nextGrant(); !bytes.Equal(grant.GetId(), shortDelayID) {
			t.Errorf("grant %v", grant)
		}
		expectElapsed(t, "the delayed call", start, 300*time.Millisecond)
		// A wait time of 0 returns the call's current state at once.
		if call := c.getCall(client, id, 0); call.GetState() != stateWaiting || call.GetNextTryUnixMs() == 0 {
			t.Fatalf("call %v", call)
		}
		cancel := &wire.Op{Op: &wire.Op_Cancel{Cancel: &wire.Cancel{Id: id}}}
		if r := c.submit(client, cancel, cancel); r[0].GetCode() != wire.Code_CODE_OK ||
			r[1].GetCode() != wire.Code_CODE_CONFLICT {
			t.Fatalf("results %v", r)
		}
		// The last argument is the expected number of attempts.
		c.waitForFinalState(client, id, stateCancelled, 0)
	})
}

// Redriving a dead letter queues it again, and purging deletes it.
func TestExpiredCallBecomesDeadLetterThatCanBeRedrivenOrPurged(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		client := c.clientAs("edge", leader)
		start := time.Now()
		withMaxAge := func(a *wire.Accept) { a.MaxAgeMs = 200 }
		first, second := c.submitCallWith(client, "f", withMaxAge), c.submitCallWith(client, "f", withMaxAge)
		for _, id := range [][]byte{first, second} {
			if call := c.waitForFinalState(client, id, stateDead, 0); !strings.Contains(call.GetLastError(), "expired") {
				t.Fatalf("call %v", call)
			}
		}
		expectElapsed(t, "the expiry", start, 200*time.Millisecond)
		newest := c.listDeadLetters("f", "limit=1")
		if len(newest) != 1 || newest[0].LastError == nil || !strings.Contains(*newest[0].LastError, "expired") {
			t.Fatalf("first page = %+v, want one expired call", newest)
		}
		oldest := c.listDeadLetters("f", "after="+newest[0].ID)
		if len(oldest) != 1 || oldest[0].ID == newest[0].ID {
			t.Fatalf("second page = %+v, want only the other call", oldest)
		}
		if page := c.listDeadLetters("f", "after="+oldest[0].ID); len(page) != 0 {
			t.Fatalf("third page = %+v, want it empty", page)
		}
		c.submitCall(client, "g") // stays queued, because g has no replica
		c.eventually("the demand has the dead calls and the age of the others", func() bool {
			report, err := client.Demand(t.Context(), connect.NewRequest(&wire.DemandRequest{WithHealth: true}))
			byFunction := map[string]*wire.FunctionDemand{}
			for _, d := range report.Msg.GetFunctions() {
				byFunction[d.GetFunction()] = d
			}
			return err == nil && byFunction["f"].GetDead() == 2 && byFunction["f"].GetOldestMs() == 0 &&
				byFunction["g"].GetDead() == 0 && byFunction["g"].GetOldestMs() > 0
		})
		// Scalers, which set replica counts from the demand, ask without WithHealth. They must be told only
		// about g.
		if report, err := client.Demand(t.Context(), connect.NewRequest(&wire.DemandRequest{})); err != nil ||
			len(report.Msg.GetFunctions()) != 1 {
			t.Errorf("scalers are told of functions that only have dead calls: %v, %v", report, err)
		}
		c.cancelCalls("g", "", 1)
		c.redriveDeadLetters("f", "id="+formatID(first), 1)
		c.expectOperatorResponse("GET /dead-letters/{}", "f", "after="+formatID(first), 404, "not among the dead letters")
		c.putFunction("f", withRetryDelays(), "f-0")
		edge := c.attachEdge(leader, "edge-0", "a", 10)
		grant := edge.nextGrant()
		if !bytes.Equal(grant.GetId(), first) || grant.GetTryNumber() != 1 {
			t.Fatalf("grant %v", grant)
		}
		edge.respond(grant, 200)
		c.waitForFinalState(client, first, stateSucceeded, 1)
		c.purgeDeadLetters("f", 1)
		c.redriveDeadLetters("f", "", 0)
		text := leader.scrapeMetrics(t)
		for _, line := range []string{
			`slimfaas_async_accepted_total{function="f"} 2`, `slimfaas_async_redriven_total{function="f"} 1`,
			`slimfaas_async_dead_total{function="f"} 2`, `slimfaas_async_succeeded_total{function="f"} 1`,
			`slimfaas_async_queued{function="f"} 0`,
		} {
			if !strings.Contains(text, line) {
				t.Errorf("metrics lack %q", line)
			}
		}
	})
}

func TestResponseIsStoredWhenRequested(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		client := c.clientAs("edge", leader)
		c.putFunction("f", withRetryDelays(), "f-0")
		edge := c.attachEdge(leader, "edge-0", "a", 10)
		response := bytes.Repeat([]byte("answer "), wire.MaxResponseBody/7) // too large to be batched into a shared log entry
		getResult := func(id []byte) *wire.GetResultResponse {
			r, err := client.GetResult(t.Context(), connect.NewRequest(&wire.GetResultRequest{Id: id}))
			if err != nil {
				t.Fatal(err)
			}
			return r.Msg
		}
		storedID := c.submitCallWith(client, "f", func(a *wire.Accept) { a.KeepResultMs = 60_000 })
		grant := edge.nextGrant()
		if !grant.GetKeepResult() {
			t.Fatalf("grant %v", grant)
		}
		if r := getResult(storedID); r.GetCall().GetFinishedUnixMs() != 0 || len(r.GetAnswer()) != 0 {
			t.Fatalf("while it runs: %v", r)
		}
		// Report the attempt's result. Fence is the fencing token that identifies the attempt.
		edge.send(&wire.DeliverUp{Up: &wire.DeliverUp_Result{Result: &wire.TryResult{
			Id:      grant.GetId(),
			Fence:   grant.GetFence(),
			Outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED,
			Status:  200,
			Answer:  response,
		}}})
		edge.expectAck(grant, wire.Code_CODE_OK)
		if r := getResult(storedID); r.GetCall().GetState() != stateSucceeded || !bytes.Equal(r.GetAnswer(), response) {
			t.Fatalf("kept %d bytes of %d: %v", len(r.GetAnswer()), len(response), r.GetCall())
		}
		shortTTLID := c.submitCallWith(client, "f", func(a *wire.Accept) { a.KeepResultMs = 1 })
		notStoredID := c.submitCall(client, "f")
		for _, grant := range []*wire.Grant{edge.nextGrant(), edge.nextGrant()} {
			edge.send(&wire.DeliverUp{Up: &wire.DeliverUp_Result{Result: &wire.TryResult{
				Id:      grant.GetId(),
				Fence:   grant.GetFence(),
				Outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED,
				Status:  200,
				Answer:  []byte("x"),
			}}})
			edge.expectAck(grant, wire.Code_CODE_OK)
		}
		c.eventually("the stored response expires", func() bool { return len(getResult(shortTTLID).GetAnswer()) == 0 })
		if r := getResult(notStoredID); len(r.GetAnswer()) != 0 || r.GetCall().GetState() != stateSucceeded {
			t.Errorf("not asked for: %v", r)
		}
		if r := getResult(newID()); r.GetCall() != nil {
			t.Errorf("unknown: %v", r)
		}

		checkResponseBytes := func(stage string, r *testNode) {
			var usage fsm.Usage
			r.node.View(func(m *fsm.Machine) { usage = m.TotalUsage() })
			if extraBytes := usage.ResponseBytes - uint64(len(response)); extraBytes > 1 || usage.Bytes != usage.ResponseBytes {
				// The expired 1-byte response may not have been garbage-collected yet. All calls have succeeded,
				// so Bytes, the total, must consist of stored responses alone.
				t.Errorf("%s kept results are not counted: %+v", stage, usage)
			}
		}
		checkResponseBytes("at first", leader)
		leader.shutdown(t)
		c.nodes[0] = c.startNode(leader.config)
		checkResponseBytes("after a restart", c.waitForLeader())
	})
}

func TestRetryAfterDelaysCallWithoutCountingAttempt(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		client := c.clientAs("edge", leader)
		c.putFunction("f", withRetryDelays(), "f-0")
		edge := c.attachEdge(leader, "edge-0", "a", 10)
		id := c.submitCall(client, "f")
		grant := edge.nextGrant()
		start := time.Now()
		edge.send(&wire.DeliverUp{Up: &wire.DeliverUp_Result{Result: &wire.TryResult{
			Id:           grant.GetId(),
			Fence:        grant.GetFence(),
			Outcome:      wire.TryOutcome_TRY_OUTCOME_ANSWERED,
			Status:       429,
			RetryAfterMs: 2500,
		}}})
		edge.expectAck(grant, wire.Code_CODE_OK)
		next := c.submitCall(client, "f") // one refusal does not pause the function's other calls
		call := c.getCall(client, id, 0)
		if call.GetState() != stateWaiting || call.GetTries() != 0 || call.GetLastStatus() != 429 {
			t.Fatalf("call %v", call)
		}
		expectFirstAttempt := func(description string, id []byte, delay time.Duration) {
			t.Helper()
			grant := edge.nextGrant()
			if !bytes.Equal(grant.GetId(), id) || grant.GetTryNumber() != 1 {
				t.Fatalf("got %v, want the first attempt of %s", grant, description)
			}
			expectElapsed(t, description, start, delay)
			edge.respond(grant, 200)
		}
		expectFirstAttempt("the other call", next, 0)
		expectFirstAttempt("the refused call", id, 2500*time.Millisecond)
		c.waitForFinalState(client, id, stateSucceeded, 1)
		c.waitForFinalState(client, next, stateSucceeded, 1)
	})
}
