package app

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

// expectOperatorResponse sends a request such as "GET /async-calls" to the leader, and returns the response's body.
func (c *cluster) expectOperatorResponse(request, function, query string, status uint32, text string) string {
	c.t.Helper()
	return string(c.askLeader(request, function, query, status, text).GetBody())
}

// askLeader is like expectOperatorResponse, but returns the whole response.
func (c *cluster) askLeader(request, function, query string, status uint32, text string) *wire.AskResponse {
	c.t.Helper()
	method, route, _ := strings.Cut(request, " ")
	address, _ := c.waitForLeader().Addr()
	client := wireconnect.NewAskServiceClient(c.newHTTPClient(), "http://"+address.String(),
		connect.WithInterceptors(bearerToken(c.tokens["edge"])))
	r, err := client.Ask(c.t.Context(), connect.NewRequest(&wire.AskRequest{
		Method:   method,
		Route:    []byte(route),
		Function: []byte(function),
		Query:    []byte(query),
		Operator: true,
	}))
	if err != nil {
		c.t.Fatal(err)
	}
	body := string(r.Msg.GetBody())
	if r.Msg.GetStatus() != status || !strings.Contains(body, text) {
		c.t.Fatalf("%s %s %s: %d %s, want %d %s", request, function, query, r.Msg.GetStatus(), body, status, text)
	}
	return r.Msg
}

// countCalls checks the number of a function's calls in a state, and returns the query that selects those calls.
func (c *cluster) countCalls(function, state string, want int) (query string) {
	c.t.Helper()
	header := c.askLeader("GET /async-calls", function, "count=true&state="+state, http.StatusOK, "").GetHeader()
	if got := header["Slimfaas-Count"]; got != fmt.Sprint(want) {
		c.t.Fatalf("count of %s calls = %q, want %d", state, got, want)
	}
	return "state=" + state + "&counted=" + header["Slimfaas-Counted"]
}

// listCalls returns the unfinished calls of a function, or of all functions if it is "".
func (c *cluster) listCalls(function, query string) []callview.Line {
	c.t.Helper()
	return c.askForList("GET /async-calls", function, query)
}

func (c *cluster) listDeadLetters(function, query string) []callview.Line {
	c.t.Helper()
	return c.askForList("GET /dead-letters/{}", function, query)
}

func (c *cluster) askForList(request, function, query string) (calls []callview.Line) {
	c.t.Helper()
	body := c.expectOperatorResponse(request, function, query, http.StatusOK, "")
	if err := json.Unmarshal([]byte(body), &calls); err != nil {
		c.t.Fatalf("decoding the response to %s: %v", request, err)
	}
	return calls
}

func (c *cluster) cancelCalls(function, query string, wantCount int) {
	c.t.Helper()
	want := fmt.Sprintf(`{"Cancelled":%d}`, wantCount)
	c.expectOperatorResponse("DELETE /async-calls", function, query, http.StatusOK, want)
}

func (c *cluster) redriveDeadLetters(function, query string, wantCount int) {
	c.t.Helper()
	want := fmt.Sprintf(`{"Redriven":%d}`, wantCount)
	c.expectOperatorResponse("POST /dead-letters/{}/redrive", function, query, http.StatusOK, want)
}

func (c *cluster) purgeDeadLetters(function string, wantCount int) {
	c.t.Helper()
	want := fmt.Sprintf(`{"Purged":%d}`, wantCount)
	c.expectOperatorResponse("DELETE /dead-letters/{}", function, "", http.StatusOK, want)
}

// formatID returns a call's ID as the operators' routes write it.
func formatID(id []byte) string { return callid.ID(id).String() }
