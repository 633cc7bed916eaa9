package integration

import (
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/history"
)

const jobWithCallback = `jobs:
  tells:
    command: ["true"]
    annotations: {SlimFaas/Job: "true", SlimFaas/JobCallbackFunction: redirects/of/slashed}
`

// A redirect to a login page means that the work was not done, so the call fails. A redirect that only adds a
// trailing slash is followed with the same request.
func testRedirectedCalls(t *testing.T, async AsyncClient) {
	login := async.submit(async.function, "login", "&first=302&location=/login%3Fnext=x", nil)
	s := async.waitForEnd(login, "Dead")
	if s.Tries != 1 || s.LastStatus == nil || *s.LastStatus != 302 || s.LastError == nil ||
		!strings.Contains(*s.LastError, "redirected to /login:") || !strings.Contains(*s.LastError, "DefaultAsync.HttpStatusSuccess") {
		t.Errorf("redirected to a login: %+v, %v", s, s.LastError)
	}
	if n := async.adminRequest(http.MethodPost, "/dead-letters/"+async.function+"/redrive?id="+login)["Redriven"]; n != 1 {
		t.Errorf("redriven %d", n)
	}
	async.waitForEnd(login, "Succeeded")

	status, header, body, err := async.c.Send(0, http.MethodPut, "/async-function/"+async.function+"/hooks/slashed?key=slash", nil, []byte("paid"))
	if err := checkStatus(status, http.StatusAccepted, body, err); err != nil {
		t.Fatal(err)
	}
	if s := async.waitForEnd(header.Get("SlimFaas-Element-Id"), "Succeeded"); s.Tries != 1 || *s.LastStatus != 200 {
		t.Errorf("with another slash: %+v", s)
	}
	jobs := JobClient{t, async.c}
	jobs.waitForRun("tells", jobs.startRun("tells", `{}`), "Succeeded")
	async.waitForCounts(async.function, history.Counts{Accepted: 3, Redriven: 1, Succeeded: 3, Dead: 1})

	var seen []string
	for _, record := range async.rec.requests(t, async.function) {
		if path, _, _ := strings.Cut(record.URI, "?"); strings.Contains(path, "slashed") {
			hasBody := record.Body == "paid" || strings.Contains(record.Body, `"State":"Succeeded"`)
			seen = append(seen, record.Method+" "+path)
			if !hasBody {
				t.Errorf("%s brought %q", path, record.Body)
			}
		}
	}
	if got := strings.Join(seen, ", "); got != "PUT /hooks/slashed, PUT /hooks/slashed/, POST /of/slashed, POST /of/slashed/" {
		t.Errorf("the function got %s", got)
	}
}
