package app

import (
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

const (
	// Final states of a call. A dead call has failed permanently.
	stateSucceeded = wire.CallState_CALL_STATE_SUCCEEDED
	stateDead      = wire.CallState_CALL_STATE_DEAD
)

// withRetryDelays allows one retry for each of the given delays, so none if there are no delays. It makes the
// statuses 500 and 503 retryable.
func withRetryDelays(seconds ...int) func(*function.Specification) {
	return func(s *function.Specification) {
		s.Configuration.DefaultAsync.TimeoutRetries = seconds
		s.Configuration.DefaultAsync.HttpStatusRetries = []int{500, 503}
	}
}

// In these tests, a grant assigns one attempt of an async call to an edge. The grant's fence is the attempt's fencing
// token. The edge reports the attempt's result, and the queue acknowledges that with a code.
func TestAsyncCallSucceeds(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		client := c.clientAs("edge", leader)
		// The function has the default specification and one ready replica.
		c.putFunction("fibonacci", nil, "fibonacci-0")
		id := c.submitCall(client, "fibonacci")
		// "a" is the incarnation, which identifies one start of the edge process. 10 is how many attempts the
		// edge accepts at once.
		edge := c.attachEdge(leader, "edge-0", "a", 10)
		grant := edge.nextGrant()
		if string(grant.GetId()) != string(id) || grant.GetReplica() != "fibonacci-0" || grant.GetTryNumber() != 1 ||
			grant.GetFence() == 0 ||
			!strings.HasPrefix(string(grant.GetPayload()), "payload of ") ||
			grant.GetSize() != uint64(len(grant.GetPayload())) ||
			grant.GetDeadlineMs() == 0 {
			t.Fatalf("grant %v", grant)
		}
		// With a wait of 0, getCall returns the current state immediately.
		if call := c.getCall(client, id, 0); call.GetState() != wire.CallState_CALL_STATE_RUNNING {
			t.Fatalf("call %v", call)
		}
		edge.respond(grant, 200)
		edge.expectAck(grant, wire.Code_CODE_OK)
		// The last argument is the expected number of attempts.
		if call := c.waitForFinalState(client, id, stateSucceeded, 1); call.GetLastStatus() != 200 ||
			call.GetMaxTries() == 0 {
			t.Fatalf("call %v", call)
		}
		edge.respond(grant, 500) // a late duplicate result
		edge.expectAck(grant, wire.Code_CODE_STALE)
		// Submitting a call with a known ID succeeds, and is flagged as a duplicate (Repeated). "x" is the
		// payload.
		if duplicateResult := c.submit(client, acceptOp(id, "fibonacci", "x"))[0]; !duplicateResult.GetRepeated() ||
			duplicateResult.GetCode() != wire.Code_CODE_OK {
			t.Fatalf("repeat %v", duplicateResult)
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
	})
}

func TestRetryWaitsForDelayAndLastFailureIsPermanent(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		client := c.clientAs("edge", leader)
		c.putFunction("f", withRetryDelays(1), "f-0")
		edge := c.attachEdge(leader, "edge-0", "a", 10)
		id := c.submitCall(client, "f")
		grant := edge.nextGrant()
		start := time.Now()
		edge.respond(grant, 503)
		edge.expectAck(grant, wire.Code_CODE_OK)
		call := c.getCall(client, id, 0)
		if call.GetState() != stateWaiting || call.GetNextTryUnixMs() != start.Add(time.Second).UnixMilli() {
			t.Fatalf("call %v", call)
		}
		retryGrant := edge.nextGrant()
		expectElapsed(t, "the retry", start, time.Second)
		if retryGrant.GetTryNumber() != 2 || retryGrant.GetMaxTries() != 2 || retryGrant.GetFence() == grant.GetFence() {
			t.Fatalf("grant %v", retryGrant)
		}
		// The attempt got no response, so it has no status.
		edge.sendResult(retryGrant, wire.TryOutcome_TRY_OUTCOME_NO_ANSWER, 0)
		edge.expectAck(retryGrant, wire.Code_CODE_OK)
		if call := c.waitForFinalState(client, id, stateDead, 2); call.GetLastError() != "no response" {
			t.Fatalf("call %v", call)
		}
	})
}

func TestNonRetryableStatusFailsPermanently(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		client := c.clientAs("edge", leader)
		c.putFunction("f", withRetryDelays(1), "f-0")
		edge := c.attachEdge(leader, "edge-0", "a", 10)
		id := c.submitCall(client, "f")
		edge.respond(edge.nextGrant(), 404)
		if call := c.waitForFinalState(client, id, stateDead, 1); call.GetLastError() != "status 404 is not retried" ||
			call.GetLastStatus() != 404 {
			t.Fatalf("call %v", call)
		}
	})
}

func Test404OfStartingReplicaGetsOrdinaryRetries(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.putFunction("f", withRetryDelays(1, 1), "f-0")
		leader, edge := c.attachEdgeToLeader("edge-0", "a", 10)
		edge.startHeartbeats(t.Context())
		client := c.clientAs("edge", leader)
		respondEarly := func() {
			grant := edge.nextGrant()
			edge.send(&wire.DeliverUp{Up: &wire.DeliverUp_Result{Result: &wire.TryResult{
				Id:                grant.GetId(),
				Fence:             grant.GetFence(),
				Outcome:           wire.TryOutcome_TRY_OUTCOME_ANSWERED,
				Status:            404,
				ReplicaIsStarting: true,
			}}})
			edge.expectAck(grant, wire.Code_CODE_OK)
		}
		id := c.submitCall(client, "f")
		respondEarly()
		edge.respond(edge.nextGrant(), 200)
		c.waitForFinalState(client, id, stateSucceeded, 2)

		id = c.submitCall(client, "f")
		for range 3 {
			respondEarly()
		}
		c.waitForFinalState(client, id, stateDead, 3)
	})
}

// An edge releases a grant when it has not sent the request, for example because the replica is gone.
func TestReleasedGrantIsRedeliveredWithoutCountingAttempt(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		client := c.clientAs("edge", leader)
		c.putFunction("f", withRetryDelays(), "f-0")
		edge := c.attachEdge(leader, "edge-0", "a", 10)
		id := c.submitCall(client, "f")
		grant := edge.nextGrant()
		start := time.Now()
		edge.sendResult(grant, wire.TryOutcome_TRY_OUTCOME_RELEASED, 0)
		edge.expectAck(grant, wire.Code_CODE_OK)
		retryGrant := edge.nextGrant()
		expectElapsed(t, "the redelivery", start, 200*time.Millisecond) // the only replica is skipped for that long
		if retryGrant.GetTryNumber() != 1 || retryGrant.GetFence() == grant.GetFence() {
			t.Fatalf("grant %v", retryGrant)
		}
		edge.respond(retryGrant, 200)
		c.waitForFinalState(client, id, stateSucceeded, 1)
	})
}

func TestFunctionAndReplicaConcurrencyLimits(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		client := c.clientAs("edge", leader)
		c.putFunction("f", func(s *function.Specification) {
			s.NumberParallelRequest = 3
			s.NumberParallelRequestPerPod = 2
		}, "f-0", "f-1")
		edge := c.attachEdge(leader, "edge-0", "a", 100)
		for range 5 {
			c.submitCall(client, "f")
		}
		grantsPerReplica := map[string]int{}
		var lastGrant *wire.Grant
		for range 3 {
			grant := edge.nextGrant()
			grantsPerReplica[grant.GetReplica()]++
			lastGrant = grant
		}
		if grantsPerReplica["f-0"]+grantsPerReplica["f-1"] != 3 ||
			grantsPerReplica["f-0"] > 2 || grantsPerReplica["f-1"] > 2 {
			t.Fatalf("slots %v", grantsPerReplica)
		}
		edge.expectNoGrant("a fourth grant", 100*time.Millisecond)
		start := time.Now()
		edge.respond(lastGrant, 200)
		if grant := edge.nextGrant(); grant.GetReplica() != lastGrant.GetReplica() {
			t.Errorf("the free slot is at %s, the grant for %s", lastGrant.GetReplica(), grant.GetReplica())
		}
		expectElapsed(t, "the grant for the free slot", start, 0)
	})
}

// A function that responds with 202 reports the result later, in a callback. The call keeps its concurrency
// slot until then.
func TestCallbackAfterA202(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		client := c.clientAs("edge", leader)
		c.putFunction("f", func(s *function.Specification) { s.NumberParallelRequest = 1 }, "f-0")
		edge := c.attachEdge(leader, "edge-0", "a", 10)
		id, secondID := c.submitCall(client, "f"), c.submitCall(client, "f")
		grant := edge.nextGrant()
		edge.respond(grant, 202)
		edge.expectAck(grant, wire.Code_CODE_OK)
		if call := c.getCall(client, id, 0); call.GetState() != wire.CallState_CALL_STATE_AWAITING {
			t.Fatalf("call %v", call)
		}
		edge.expectNoGrant("a grant while the slot is kept", 100*time.Millisecond)
		// Callbacks that report success (true), but for the wrong function or an unknown call.
		if r := c.submit(client, callbackOp(id, "other", true), callbackOp(newID(), "f",
			true)); r[0].GetCode() != wire.Code_CODE_NOT_FOUND || r[1].GetCode() != wire.Code_CODE_NOT_FOUND {
			t.Fatalf("results %v", r)
		}
		if r := c.submit(client, callbackOp(id, "f", true))[0]; r.GetCode() != wire.Code_CODE_OK {
			t.Fatalf("result %v", r)
		}
		c.waitForFinalState(client, id, stateSucceeded, 1)
		if grant := edge.nextGrant(); string(grant.GetId()) != string(secondID) {
			t.Fatalf("grant %v", grant)
		}
		if r := c.submit(client, callbackOp(id, "f", true))[0]; r.GetCode() != wire.Code_CODE_NOT_FOUND {
			t.Fatalf("second callback: %v", r)
		}
	})
}

func TestCallbackBeforeThe202MakesTheResultStale(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		client := c.clientAs("edge", leader)
		c.putFunction("f", withRetryDelays(), "f-0")
		edge := c.attachEdge(leader, "edge-0", "a", 10)
		id := c.submitCall(client, "f")
		grant := edge.nextGrant()
		if r := c.submit(client, callbackOp(id, "f", false))[0]; r.GetCode() != wire.Code_CODE_OK {
			t.Fatalf("result %v", r)
		}
		// The callback has ended the attempt, so the queue tells the edge to cancel it (Withdraw).
		if w := edge.nextMessage("withdraw").GetWithdraw(); w.GetFence() != grant.GetFence() {
			t.Fatalf("withdraw %v", w)
		}
		edge.respond(grant, 202)
		edge.expectAck(grant, wire.Code_CODE_STALE)
		// A failure callback counts as status 500, and no retries are configured.
		c.waitForFinalState(client, id, stateDead, 1)
	})
}

func TestCallsOfDisconnectedEdgeAreRedelivered(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		client := c.clientAs("edge", leader)
		c.putFunction("f", withRetryDelays(0, 0), "f-0")
		disconnectedEdge := c.attachEdge(leader, "edge-0", "a", 10)
		id := c.submitCall(client, "f")
		disconnectedEdge.nextGrant()
		start := time.Now()
		disconnectedEdge.cancel()
		edge := c.attachEdge(leader, "edge-1", "b", 10)
		grant := edge.nextGrant()
		expectElapsed(t, "the redelivery", start, 4*time.Second) // the session expires
		if string(grant.GetId()) != string(id) || grant.GetTryNumber() != 2 {
			t.Fatalf("grant %v", grant)
		}
		edge.respond(grant, 200)
		c.waitForFinalState(client, id, stateSucceeded, 2)
	})
}

// An edge that connects under the same name with a new incarnation ("b") has restarted, so the old session's attempts
// are retried without waiting for it to expire.
func TestRestartedEdgeEndsOldSessionImmediately(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		client := c.clientAs("edge", leader)
		c.putFunction("f", withRetryDelays(0), "f-0")
		oldEdge := c.attachEdge(leader, "edge-0", "a", 10)
		c.submitCall(client, "f")
		oldEdge.nextGrant()
		start := time.Now()
		edge := c.attachEdge(leader, "edge-0", "b", 10)
		if grant := edge.nextGrant(); grant.GetTryNumber() != 2 {
			t.Fatalf("grant %v", grant)
		}
		expectElapsed(t, "the redelivery", start, 0)
		if edge.welcome.GetSession() == oldEdge.welcome.GetSession() {
			t.Error("same session")
		}
	})
}

func TestGrantMissingFromHeartbeatIsReleased(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		client := c.clientAs("edge", leader)
		c.putFunction("f", func(s *function.Specification) { s.NumberParallelRequest = 2 }, "f-0")
		edge := c.attachEdge(leader, "edge-0", "a", 10)
		c.submitCall(client, "f")
		c.submitCall(client, "f")
		keptGrant, droppedGrant := edge.nextGrant(), edge.nextGrant()
		keptAttempt := &wire.Held{Id: keptGrant.GetId(), Fence: keptGrant.GetFence()}
		// The edge lists the attempts that it is running in a heartbeat. The queue ignores a list that arrives
		// while it is still sending the grant, so the edge repeats the list whenever the queue asks for it
		// (ListHeld).
		edge.sendRunningAttempts(keptAttempt)
		edge.sendRunningAttempts(keptAttempt)
		var retryGrant *wire.Grant
		for retryGrant == nil {
			msg := edge.nextMessage("the dropped call's next grant")
			if msg.GetListHeld() != nil {
				edge.sendRunningAttempts(keptAttempt)
			}
			retryGrant = msg.GetGrant()
		}
		if string(retryGrant.GetId()) != string(droppedGrant.GetId()) || retryGrant.GetTryNumber() != 1 {
			t.Fatalf("grant %v", retryGrant)
		}
		// A heartbeat whose count and hash do not match the queue's records makes the queue ask for the full
		// list.
		edge.send(&wire.DeliverUp{Up: &wire.DeliverUp_Heartbeat{Heartbeat: &wire.HeldHeartbeat{Count: 7, Hash: 7}}})
		for edge.nextMessage("a request for the list").GetListHeld() == nil {
		}
	})
}

// A payload is split into frames of at most wire.MaxFrame bytes. The first frame travels in the Accept
// operation (which enqueues the call) or in the grant, and the others follow in messages of their own.
func TestLargePayloadIsDeliveredInFrames(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		client := c.clientAs("edge", leader)
		c.putFunction("f", nil, "f-0")
		edge := c.attachEdge(leader, "edge-0", "a", 10)
		payload := strings.Repeat("0123456789abcdef", 900<<10/16)
		id := newID()
		ops := []*wire.Op{
			{
				Op: &wire.Op_Accept{
					Accept: &wire.Accept{Id: id, Function: "f", Payload: []byte(payload[:wire.MaxFrame]), Size: uint64(len(payload))},
				},
			},
		}
		for offset := wire.MaxFrame; offset < len(payload); offset += wire.MaxFrame {
			ops = append(ops, &wire.Op{Op: &wire.Op_AcceptFrame{AcceptFrame: &wire.AcceptFrame{
				Id:     id,
				Offset: uint64(offset),
				Data:   []byte(payload[offset:min(offset+wire.MaxFrame, len(payload))]),
			}}})
		}
		for _, r := range c.submit(client, ops...) {
			if r.GetCode() != wire.Code_CODE_OK {
				t.Fatalf("result %v", r)
			}
		}
		grant := edge.nextGrant()
		got := string(grant.GetPayload())
		for len(got) < len(payload) {
			f := edge.nextMessage("frame").GetGrantFrame()
			if f.GetOffset() != uint64(len(got)) || f.GetFence() != grant.GetFence() {
				t.Fatalf("frame at %d, have %d", f.GetOffset(), len(got))
			}
			got += string(f.GetData())
		}
		if got != payload || grant.GetSize() != uint64(len(payload)) {
			t.Error("the payload has changed on its way")
		}
	})
}

func TestFullQueueRejectsNewCallsButAcceptsDuplicates(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, func(config *Config) { config.MaxUnfinished = 2 })
		client := c.clientAs("edge", c.waitForLeader())
		firstID := c.submitCall(client, "f")
		r := c.submit(client, acceptOp(newID(), "f", "x"), acceptOp(newID(), "f", "x"), acceptOp(firstID, "f", "x"),
			callbackOp(newID(), "f", true))
		for i, want := range []wire.Code{
			wire.Code_CODE_OK, wire.Code_CODE_FULL, wire.Code_CODE_OK, wire.Code_CODE_NOT_FOUND,
		} {
			if r[i].GetCode() != want {
				t.Errorf("operation %d: %v, want %s", i, r[i], want)
			}
		}
		if !r[2].GetRepeated() {
			t.Error("the repeat is not recognised")
		}
	})
}

func TestMalformedOperationsAreRejectedIndividually(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		client := c.clientAs("edge", c.waitForLeader())
		validID := newID()
		delayTooLong := acceptOp(newID(), "f", "x")
		delayTooLong.GetAccept().DelayMs = uint64(wire.MaxDelay.Milliseconds()) + 1
		keyWithoutHash := acceptOp(newID(), "f", "x")
		keyWithoutHash.GetAccept().IdempotencyKey = "k"
		keyTooLong := acceptOp(newID(), "f", "x")
		keyTooLong.GetAccept().IdempotencyKey, keyTooLong.GetAccept().RequestHash = strings.Repeat("k", 201), make([]byte, 16)
		payloadTooLarge := acceptOp(newID(), "f", "x")
		payloadTooLarge.GetAccept().Size = wire.MaxPayload + 1
		ops := []*wire.Op{
			acceptOp([]byte("short"), "f", "x"), acceptOp(newID(), "", "x"), acceptOp(newID(), strings.Repeat("f", 254), "x"),
			delayTooLong, payloadTooLarge, keyWithoutHash, keyTooLong,
			{}, {Op: &wire.Op_AcceptFrame{AcceptFrame: &wire.AcceptFrame{Id: newID()}}}, acceptOp(validID, "f", "x"),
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
		if call := c.getCall(client, validID, 0); call.GetState() != wire.CallState_CALL_STATE_QUEUED {
			t.Errorf("call %v", call)
		}
	})
}

func TestWebhookIsRetriedForLonger(t *testing.T) {
	const second, minute, hour = time.Second, time.Minute, time.Hour
	for name, c := range map[string]struct {
		isWebhook  bool
		configure  func(*function.Specification)
		wantDelays []time.Duration
	}{
		"a webhook": {true, nil, []time.Duration{
			2 * second, 4 * second, 8 * second, minute, 10 * minute, hour, 6 * hour, 24 * hour,
		}},
		"with TimeoutRetries": {true, withRetryDelays(1), []time.Duration{second}},
		"another call":        {false, nil, []time.Duration{2 * second, 4 * second, 8 * second}},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				cluster := newCluster(t, 1)
				cluster.putFunction("f", c.configure, "f-0")
				leader, edge := cluster.attachEdgeToLeader("edge-0", "a", 10)
				client := cluster.clientAs("edge", leader)
				id := cluster.submitCallWith(client, "f", func(accept *wire.Accept) {
					accept.Attributes, _ = proto.Marshal(&wire.CallAttributes{IsWebhook: c.isWebhook})
				})
				attempts := uint32(len(c.wantDelays) + 1)
				for i := range attempts {
					grant := edge.nextGrant()
					if grant.GetMaxTries() != attempts {
						t.Errorf("MaxTries of attempt %d = %d, want %d", i+1, grant.GetMaxTries(), attempts)
					}
					edge.respond(grant, 500)
					edge.expectAck(grant, wire.Code_CODE_OK)
					if int(i) == len(c.wantDelays) {
						break
					}
					call := cluster.getCall(client, id, 0)
					if got := time.Until(time.UnixMilli(call.GetNextTryUnixMs())); got.Round(second) != c.wantDelays[i] {
						t.Errorf("delay after attempt %d = %v, want %v", i+1, got, c.wantDelays[i])
					}
					if got, want := cluster.countFailingWebhooks(client), min(1, i/3); got != uint64(want) {
						t.Errorf("failing webhooks after attempt %d = %d, want %d", i+1, got, want)
					}
					if c.wantDelays[i] > minute { // heartbeats make virtual hours slow
						return
					}
					<-time.After(c.wantDelays[i])
				}
				cluster.waitForFinalState(client, id, stateDead, attempts)
			})
		})
	}
}

func (c *cluster) countFailingWebhooks(client wireconnect.QueueServiceClient) (count uint64) {
	c.t.Helper()
	resp, err := client.Demand(c.t.Context(), connect.NewRequest(&wire.DemandRequest{WithHealth: true}))
	if err != nil {
		c.t.Fatal(err)
	}
	for _, demand := range resp.Msg.GetFunctions() {
		count += demand.GetFailingWebhooks()
	}
	return count
}
