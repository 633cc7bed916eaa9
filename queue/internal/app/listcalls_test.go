package app

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Operators must be able to list and cancel delayed calls. A call may be delayed by up to 30 days
// (wire.MaxDelay), and takes up space in the queue all that time.
func TestWaitingCallsAreListedAndCancelled(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		// The client authenticates with the role of an edge.
		client := c.clientAs("edge", c.waitForLeader())
		request, err := proto.Marshal(&wire.StoredRequest{Method: "POST", Path: "/work"})
		if err != nil {
			t.Fatal(err)
		}
		submit := func(function string, delay time.Duration) []byte {
			return c.submitCallWith(client, function, func(a *wire.Accept) {
				a.Payload = request
				a.Size = uint64(len(request))
				a.DelayMs = uint64(delay.Milliseconds())
			})
		}
		// Alternate between queued and delayed calls, which the state machine stores separately.
		ids := [][]byte{submit("f", 0), submit("f", wire.MaxDelay), submit("f", 0), submit("f", wire.MaxDelay)}
		otherFunctionID := submit("other", 0)

		expectList := func(function, query string, want ...[]byte) {
			t.Helper()
			calls := c.listCalls(function, query)
			if !slices.EqualFunc(calls, want, func(call callview.Line, id []byte) bool { return call.ID == formatID(id) }) {
				t.Errorf("calls of %q with the query %q = %+v, want %x", function, query, calls, want)
			}
			for _, call := range calls {
				if call.Method != "POST" || call.Path != "/work" || call.Size != uint64(len(request)) {
					t.Errorf("request of %s = %s %s with %d bytes, want POST /work with %d",
						call.ID, call.Method, call.Path, call.Size, len(request))
				}
			}
		}
		expectList("", "", append(slices.Clone(ids), otherFunctionID)...)
		expectList("f", "", ids...)
		expectList("f", "state=Queued", ids[0], ids[2])
		expectList("f", "state=Waiting", ids[1], ids[3]) // the API's name for the state of a delayed call
		expectList("", "state=Running")
		expectList("f", "limit=3", ids[:3]...)
		expectList("f", "limit=3&after="+formatID(ids[2]), ids[3])
		expectList("unheard-of", "")

		c.expectOperatorResponse("DELETE /async-calls", "f", "after="+formatID(newID()), 404, "does not exist")
		c.cancelCalls("f", "state=Waiting&limit=1", 1)
		expectList("f", "state=Waiting", ids[3])
		c.cancelCalls("f", "", 3)
		expectList("", "", otherFunctionID)
		for _, id := range ids {
			// The call must have ended with 0 attempts.
			c.waitForFinalState(client, id, stateCancelled, 0)
		}
		c.expectOperatorResponse("DELETE /async-calls", "", "", 400, "The function parameter is required")
		c.expectOperatorResponse("DELETE /async-calls", "other", "state=Running", 400, "cannot be cancelled")
	})
}

func TestBulkActionsTouchOnlyCountedCalls(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.putFunction("f", withRetryDelays(1, 3600), "f-0")
		leader, edge := c.attachEdgeToLeader("edge-0", "a", 10)
		edge.startHeartbeats(t.Context())
		client := c.clientAs("edge", leader)

		noDeadLetters := c.countCalls("f", "Dead", 0)
		c.submitCall(client, "f")
		failsLater := edge.nextGrant()
		c.submitCall(client, "f")
		edge.failNext(400, 0, "")
		dead := c.countCalls("f", "Dead", 1)
		edge.respond(failsLater, 400)
		edge.expectAck(failsLater, wire.Code_CODE_OK)
		c.countCalls("f", "Dead", 2)
		c.redriveDeadLetters("f", noDeadLetters, 0)
		c.expectOperatorResponse("DELETE /dead-letters/{}", "f", dead, 200, `{"Purged":1}`)
		c.expectOperatorResponse("DELETE /dead-letters/{}", "f", "counted=", 400, "is empty")

		c.submitCall(client, "f")
		failsLater = edge.nextGrant()
		countedID := c.submitCall(client, "f")
		edge.failNext(500, 0, "")
		retrying := c.countCalls("f", "Retrying", 1)
		edge.failNext(500, 0, "") // the counted call has another attempt while the operator decides
		edge.respond(failsLater, 500)
		edge.expectAck(failsLater, wire.Code_CODE_OK)
		c.countCalls("f", "Retrying", 2)
		c.cancelCalls("f", retrying, 1)
		c.waitForFinalState(client, countedID, stateCancelled, 2)

		c.putFunction("f", withRetryDelays(1, 3600)) // without a replica
		c.submitCall(client, "f")
		queued := c.countCalls("f", "Queued", 1)
		c.submitCall(client, "f")
		c.redriveDeadLetters("f", "", 1) // an older call, which was not queued then
		c.expectOperatorResponse("DELETE /async-calls", "other", queued, 409, "Count them again")
		c.cancelCalls("f", queued, 1)
		time.Sleep(16 * time.Minute)
		c.expectOperatorResponse("DELETE /async-calls", "f", queued, 409, "Count them again")
		c.countCalls("f", "Queued", 2)
	})
}
