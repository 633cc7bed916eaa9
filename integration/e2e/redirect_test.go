package e2e

import (
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/history"
)

const jobWithCallback = `jobs:
  tells:
    command: ["true"]
    annotations: {SlimFaas/Job: "true", SlimFaas/JobCallbackFunction: redirects/of/slashed}
`

// A redirect to a login page means that the work was not done, so the call fails. A redirect that only adds a
// trailing slash is followed with the same request.
func testRedirectedCalls(t *testing.T, async harness.AsyncClient) {
	loginCallID := async.Submit(async.Function, "login", "&first=302&location=/login%3Fnext=x", nil)
	call := async.WaitForFinalState(loginCallID, "Dead")
	if call.Tries != 1 || call.LastStatus == nil || *call.LastStatus != 302 || call.LastError == nil ||
		!strings.Contains(*call.LastError, "redirected to /login:") ||
		!strings.Contains(*call.LastError, "DefaultAsync.HttpStatusSuccess") {
		t.Errorf("redirected to a login: %+v, %v", call, call.LastError)
	}
	if n := async.AdminRequest(http.MethodPost,
		"/dead-letters/"+async.Function+"/redrive?id="+loginCallID)["Redriven"]; n != 1 {
		t.Errorf("redrive of the login call: Redriven = %d, want 1", n)
	}
	async.WaitForFinalState(loginCallID, "Succeeded")

	status, header, body, err := async.Cluster.Send(0, http.MethodPut,
		"/async-function/"+async.Function+"/hooks/slashed?key=slash", nil, []byte("paid"))
	if err := harness.CheckStatus(status, http.StatusAccepted, body, err); err != nil {
		t.Fatal(err)
	}
	if call := async.WaitForFinalState(header.Get("SlimFaas-Element-Id"), "Succeeded"); call.Tries != 1 ||
		*call.LastStatus != 200 {
		t.Errorf("with another slash: %+v", call)
	}
	jobs := harness.JobClient{T: t, Cluster: async.Cluster}
	jobs.WaitForRun("tells", jobs.StartRun("tells", `{}`), "Succeeded")
	async.WaitForCounts(async.Function, history.Counts{Accepted: 3, Redriven: 1, Succeeded: 3, Dead: 1})

	var receivedRequests []string
	for _, record := range async.Records.Requests(t, async.Function) {
		if path, _, _ := strings.Cut(record.URI, "?"); strings.Contains(path, "slashed") {
			hasBody := record.Body == "paid" || strings.Contains(record.Body, `"State":"Succeeded"`)
			receivedRequests = append(receivedRequests, record.Method+" "+path)
			if !hasBody {
				t.Errorf("%s brought %q", path, record.Body)
			}
		}
	}
	if got := strings.Join(receivedRequests,
		", "); got != "PUT /hooks/slashed, PUT /hooks/slashed/, POST /of/slashed, POST /of/slashed/" {
		t.Errorf("the function got %s", got)
	}
}
