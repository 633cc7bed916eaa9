package integration

import (
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/history"
)

const jobThatTells = `jobs:
  tells:
    command: ["true"]
    annotations: {SlimFaas/Job: "true", SlimFaas/JobCallbackFunction: redirects/of/slashed}
`

// A login page has done no work. A function that wants a slash at the end of a path gets the same request once more.
func lifeOfCallsThatAreRedirected(t *testing.T, l life) {
	login := l.accepted(l.fn, "login", "&first=302&location=/login%3Fnext=x", nil)
	s := l.ended(login, "Dead")
	if s.Tries != 1 || s.LastStatus == nil || *s.LastStatus != 302 || s.LastError == nil ||
		!strings.Contains(*s.LastError, "redirected to /login:") || !strings.Contains(*s.LastError, "DefaultAsync.HttpStatusSuccess") {
		t.Errorf("redirected to a login: %+v, %v", s, s.LastError)
	}
	if n := l.operator(http.MethodPost, "/dead-letters/"+l.fn+"/redrive?id="+login)["Redriven"]; n != 1 {
		t.Errorf("redriven %d", n)
	}
	l.ended(login, "Succeeded")

	status, header, body, err := l.c.Send(0, http.MethodPut, "/async-function/"+l.fn+"/hooks/slashed?key=slash", nil, []byte("paid"))
	if err := wantStatus(status, http.StatusAccepted, body, err); err != nil {
		t.Fatal(err)
	}
	if s := l.ended(header.Get("SlimFaas-Element-Id"), "Succeeded"); s.Tries != 1 || *s.LastStatus != 200 {
		t.Errorf("with another slash: %+v", s)
	}
	j := jobRunner{t, l.c}
	j.until("tells", j.start("tells", `{}`), "Succeeded")
	l.conserved(l.fn, history.Counts{Accepted: 3, Redriven: 1, Succeeded: 3, Dead: 1})

	var seen []string
	for _, x := range l.rec.started(t, l.fn) {
		if path, _, _ := strings.Cut(x.URI, "?"); strings.Contains(path, "slashed") {
			told := x.Body == "paid" || strings.Contains(x.Body, `"State":"Succeeded"`)
			seen = append(seen, x.Method+" "+path)
			if !told {
				t.Errorf("%s brought %q", path, x.Body)
			}
		}
	}
	if got := strings.Join(seen, ", "); got != "PUT /hooks/slashed, PUT /hooks/slashed/, POST /of/slashed, POST /of/slashed/" {
		t.Errorf("the function got %s", got)
	}
}
