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
		// The client authenticates with the role of an edge, a proxy process.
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
