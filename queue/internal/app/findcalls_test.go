package app

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestListsByStateAndShortID(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.putFunction("f", withRetryDelays(3600), "f-0")
		leader, edge := c.attachEdgeToLeader("edge-0", "a", 10)
		edge.startHeartbeats(t.Context())
		client := c.clientAs("edge", leader)
		submit := func(function string, delayMs uint64) {
			c.submitCallWith(client, function, func(a *wire.Accept) {
				copy(a.Id[12:], "\x00\xf9\xa3\x10")
				a.DelayMs = delayMs
			})
		}
		expectStates := func(query string, want ...string) {
			t.Helper()
			var calls []callview.Line
			body := c.expectOperatorResponse("GET /async-calls", "", query, 200, "")
			if err := json.Unmarshal([]byte(body), &calls); err != nil {
				t.Fatal(err)
			}
			if !slices.EqualFunc(calls, want, func(c callview.Line, name string) bool { return c.StateName() == name }) {
				t.Errorf("%s: %s, want %v", query, body, want)
			}
		}
		submit("f", 0)
		edge.failNext(200, 0, "")
		submit("f", 0)
		edge.failNext(500, 0, "")
		submit("f", 3_600_000)
		submit("absent", 0)
		other := callid.ID(c.submitCallWith(client, "absent", func(*wire.Accept) {})).String()
		expectStates("", "Retrying", "Delayed", "Queued", "Queued")
		expectStates("state=Delayed", "Delayed")
		expectStates("shortId=00F9A310", "Succeeded", "Retrying", "Delayed", "Queued")
		expectStates("shortId="+other[len(other)-8:], "Queued")
		expectStates("shortId=00000000")
		c.expectOperatorResponse("DELETE /async-calls", "f", "state=Delayed", 200, `"Cancelled":1`)
		expectStates("state=Waiting", "Retrying")
		expectStates("state=Finished", "Cancelled", "Succeeded")
		for _, request := range []string{
			"GET shortId=", "GET shortId=00f9a3", "GET shortId=00f9a31g", "GET shortId=00f9a310&state=Queued",
			"DELETE shortId=00f9a310", "DELETE state=Finished",
		} {
			method, query, _ := strings.Cut(request, " ")
			c.expectOperatorResponse(method+" /async-calls", map[string]string{"DELETE": "f"}[method], query, 400, "")
		}
	})
}
