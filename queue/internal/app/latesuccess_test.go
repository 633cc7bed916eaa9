package app

import (
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestLateSuccessCompletesWaitingCall(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		client := c.clientAs("edge", leader)
		c.putFunction("f", withRetryDelays(3600), "f-0")
		edge := c.attachEdge(leader, "edge-0", "a", 10)
		failAttempt := func() *wire.Grant {
			c.submitCall(client, "f")
			grant := edge.nextGrant()
			edge.sendResult(grant, wire.TryOutcome_TRY_OUTCOME_NO_ANSWER, 0)
			edge.expectAck(grant, wire.Code_CODE_OK)
			return grant
		}

		id := failAttempt().GetId()
		untriedID := c.submitCall(client, "g")
		ignored := []*wire.Op{callbackOp(id, "f", false), callbackOp(id, "g", true), callbackOp(untriedID, "g", true)}
		for i, r := range c.submit(client, ignored...) {
			if r.GetCode() != wire.Code_CODE_NOT_FOUND {
				t.Errorf("callback %d: %v", i, r)
			}
		}
		c.submit(client, callbackOp(id, "f", true))
		c.waitForFinalState(client, id, stateSucceeded, 1)

		grant := failAttempt()
		for _, status := range []uint32{400, 202, 204} {
			edge.respond(grant, status)
		}
		if call := c.waitForFinalState(client, grant.GetId(), stateSucceeded, 1); call.GetLastStatus() != 204 {
			t.Errorf("call %v", call)
		}
	})
}
