package app

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func (c *cluster) retryCall(id []byte, status uint32, text string) {
	c.t.Helper()
	c.expectOperatorResponse("POST /async-calls/retry", "", "id="+callid.ID(id).String(), status, text)
}

func (c *cluster) retryAll(function, count string) {
	c.t.Helper()
	c.expectOperatorResponse("POST /async-calls/retry", function, "", 200, `{"Retried":`+count+`}`)
}

// failNext responds to the next attempt, and returns its grant once the result is committed.
func (e *fakeEdge) failNext(status uint32, retryAfter time.Duration, body string) *wire.Grant {
	e.c.t.Helper()
	grant := e.nextGrant()
	response, err := proto.Marshal(&wire.StoredAnswer{Body: []byte(body)})
	if err != nil {
		e.c.t.Fatal(err)
	}
	e.send(&wire.DeliverUp{Up: &wire.DeliverUp_Result{Result: &wire.TryResult{
		Id:           grant.GetId(),
		Fence:        grant.GetFence(),
		Outcome:      wire.TryOutcome_TRY_OUTCOME_ANSWERED,
		Status:       status,
		RetryAfterMs: uint64(retryAfter.Milliseconds()),
		Answer:       response,
	}}})
	e.expectAck(grant, wire.Code_CODE_OK)
	return grant
}

func TestRetryNowUsesUpNoRetry(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.putFunction("f", withRetryDelays(10), "f-0")
		leader, edge := c.attachEdgeToLeader("edge-0", "a", 10)
		edge.startHeartbeats(t.Context())
		client := c.clientAs("edge", leader)
		// The maximum age allows the retry only at its original time.
		id := c.submitCallWith(client, "f", func(a *wire.Accept) { a.MaxAgeMs = 10_500 })
		edge.failNext(500, 0, "invalid API key")
		dueAtMs := c.getCall(client, id, 0).GetNextTryUnixMs()
		c.expectOperatorResponse("GET /async-calls", "", "", 200, `"LastResponse":"invalid API key"`)
		for range 3 {
			c.retryCall(id, 200, `"Retried":1`)
			edge.failNext(503, time.Second, "restarting")
			grant := edge.failNext(500, 0, "")
			call := c.getCall(client, id, 0)
			if grant.GetTryNumber() >= grant.GetMaxTries() || call.GetTries() != 1 || call.GetNextTryUnixMs() != dueAtMs {
				t.Fatalf("the extra attempt %v has left %v", grant, call)
			}
		}
		if list := c.expectOperatorResponse("GET /async-calls", "", "", 200, ""); strings.Contains(list, "LastResponse") {
			t.Errorf("an earlier attempt's response is shown: %s", list)
		}
		if last := edge.failNext(500, 0, ""); last.GetTryNumber() != last.GetMaxTries() || time.Now().UnixMilli() < dueAtMs {
			t.Errorf("the regular retry is %v at %v", last, time.Now())
		}
		c.retryCall(id, 409, "redrive")
	})
}

func TestRetryNowKeepsOrderAndDelays(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.putFunction("f", withRetryDelays(3600), "f-0")
		c.putFunction("g", withRetryDelays(3600), "g-0")
		leader, edge := c.attachEdgeToLeader("edge-0", "a", 10)
		edge.startHeartbeats(t.Context())
		client := c.clientAs("edge", leader)
		submitWithKey := func(function string) []byte {
			accept := acceptOp(newID(), function, "x").GetAccept()
			c.submit(client, &wire.Op{Op: &wire.Op_OrderedAccept{
				OrderedAccept: &wire.OrderedAccept{Accept: accept, OrderingKey: 7},
			}})
			return accept.GetId()
		}
		submitWithKey("g")
		edge.failNext(500, 0, "")
		charge := submitWithKey("f")
		issue := submitWithKey("f")
		delayed := c.submitCallWith(client, "f", func(a *wire.Accept) { a.DelayMs = 3_600_000 })
		edge.failNext(500, 0, "")
		for query, want := range map[string]int{
			"sameKeyAs=" + callid.ID(issue).String(): 2, "sameKeyAs=" + callid.ID(delayed).String(): 0, "state=Retrying": 2,
		} {
			if list := c.expectOperatorResponse("GET /async-calls", "", query, 200, ""); strings.Count(list, `"Id"`) != want {
				t.Errorf("%s: %s, want %d calls", query, list, want)
			}
		}
		c.retryCall(issue, 409, callid.ID(charge).String())
		c.retryCall(delayed, 409, "asked for a delay")
		c.retryCall(make([]byte, 16), 404, "")
		c.expectOperatorResponse("POST /async-calls/retry", "", "", 400, "either")
		c.expectOperatorResponse("POST /async-calls/retry", "f", "id=", 400, "either")
		c.retryAll("unknown", "0")
		c.retryAll("f", "1")
		for _, id := range [][]byte{charge, issue} {
			grant := edge.nextGrant()
			if !bytes.Equal(grant.GetId(), id) {
				t.Fatalf("out of order: %v", grant)
			}
			edge.expectNoGrant("the other calls still wait", 100*time.Millisecond)
			edge.respond(grant, 200)
		}
	})
}

func TestRetryNowEndsPauseOfBusySubscriber(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, allowStreams)
		c.putFunction("billing", subscribeToOrders(3600, 1000), "billing-0")
		c.awaitSubscribers("billing")
		_, edge := c.attachEdgeToLeader("edge-0", "a", 1)
		edge.startHeartbeats(t.Context())
		for range 3 {
			c.appendToStream(newOrder(t, "x"))
			edge.failNext(429, 10*time.Minute, "")
		}
		c.retryAll("billing", "3")
		for range 3 {
			edge.respond(edge.nextGrant(), 200)
		}
	})
}

func TestRetryNowSurvivesRestart(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		configure := withRetryDelays(3600)
		c.putFunction("f", configure, "f-0")
		leader, edge := c.attachEdgeToLeader("edge-0", "a", 10)
		id := c.submitCall(c.clientAs("edge", leader), "f")
		edge.failNext(500, 0, "")
		c.putFunction("f", configure)
		edge.expectNoGrant("the function sleeps", time.Second)
		c.retryAll("f", "1")
		c.retryAll("f", "1")
		if d, err := leader.dispatcher.Demand(); err != nil || d.GetFunctions()[0].GetNextTryInMs() != 0 {
			t.Fatalf("the demand %v does not wake the function: %v", d, err)
		}
		c.stopNode(leader)
		c.nodes[0] = c.startNode(leader.config)
		c.putFunction("f", configure, "f-0")
		leader, edge = c.attachEdgeToLeader("edge-0", "a", 10)
		edge.failNext(500, 0, "")
		edge.expectNoGrant("two requests give one extra attempt", time.Second)
		if call := c.getCall(c.clientAs("edge", leader), id, 0); call.GetTries() != 1 {
			t.Errorf("the extra attempt was counted: %v", call)
		}
	})
}
