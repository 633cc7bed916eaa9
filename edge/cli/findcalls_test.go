package cli_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
)

func TestCallsByShortID(t *testing.T) {
	t.Parallel()
	const prefix = "0199a0c4-0000-7000-8000-0000"
	call := func(id string) string {
		return `{"Id":"` + id + `","Function":"f","State":"Waiting","StartedAt":"2026-01-01T00:00:00Z","Paused":true}`
	}
	responses := map[string]string{
		"/async-calls?shortId=00f9a310":            "[" + call(prefix+"00f9a310") + "]",
		"/async-calls/" + prefix + "00f9a310":      call(prefix + "00f9a310"),
		"/async-calls?shortId=22222222":            "[" + call(prefix+"22222222") + "," + call("other22222222") + "]",
		"/async-calls?shortId=deadbeef":            "[" + call(prefix+"deadbeef") + "]",
		"/status-function/deadbeef":                "{}",
		"/async-calls?function=0ddba110&limit=1":   "[" + call("removed") + "]",
		"/async-calls?function=0ddba110&limit=100": "[" + call("removed") + "]",
	}
	for _, c := range []struct {
		args, wantText, wantChange string
		wantStatus                 int
	}{
		{"calls 00f9a310", "Retrying", "", 0},
		{"calls 00f9a310", "function is paused", "", 0},
		{"calls 00f9a310 --retry", "is due now", "POST /async-calls/retry?id=" + prefix + "00f9a310", 0},
		{"calls rm 00f9a310", "cancelled", "DELETE /async-calls/" + prefix + "00f9a310", 0},
		{"calls 22222222 --cancel", "other22222222", "", 1},
		{"calls 33333333 --cancel", "no call has this short ID", "", 1},
		{"calls 0ddba110", "removed", "", 0},
		{"calls deadbeef", "No pending async calls.", "", 0},
		{"calls deadbeef --wait", "requires a call ID", "", 2},
		{"calls rm deadbeef", "a function and --all", "", 2},
		{"calls rm 00f9a310 --all", "1 call of 00f9a310", "DELETE /async-calls?function=00f9a310", 0},
		{"dead-letters redrive f 00f9a310 --json", "", "POST /dead-letters/f/redrive?id=" + prefix + "00f9a310", 0},
		{"dead-letters redrive f 22222222", "other22222222", "", 1},
		{"dead-letters purge f deadbeef", "give the whole ID", "", 1},
		{"calls --state finished", "stay for 10m", "", 0},
		{"calls --state Blocked", "use --state queued", "", 1},
		{"calls --state succeeded", "use --state finished", "", 1},
		{"calls --state dead", "dead-letters ls", "", 1},
		{"calls --state stuck", "use queued, running, retrying, delayed, waiting, finished or dead", "", 1},
		{"calls f --cancel --state retrying", "1 call of f", "DELETE /async-calls?function=f&state=retrying", 0},
		{"calls f --cancel --state blocked", "cancel each by its ID", "", 1},
		{"calls f --cancel --state dead", "dead calls cannot be cancelled", "", 1},
		{"calls f --cancel --limit 1", "--limit does not apply", "", 2},
		{"calls " + prefix + "00f9a310 --cancel --state delayed", "--state does not apply", "", 2},
	} {
		var mu sync.Mutex
		change := ""
		edge := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Query().Get("state") == "finished" {
				w.Header().Set("SlimFaas-Retention", "600")
			}
			switch response, ok := responses[r.RequestURI]; {
			case r.Method != http.MethodGet:
				mu.Lock()
				defer mu.Unlock()
				change += r.Method + " " + r.RequestURI
				fmt.Fprint(w, `{"Retried":1,"Cancelled":1}`)
			case ok:
				fmt.Fprint(w, response)
			case r.URL.Path == "/async-calls":
				fmt.Fprint(w, "[]")
			default:
				http.NotFound(w, r)
			}
		}))
		status, out, errOut := runCommand(t, edge.URL, strings.Fields(c.args)...)
		edge.Close()
		if status != c.wantStatus || !strings.Contains(out+errOut, c.wantText) || change != c.wantChange {
			t.Errorf("%s: status %d and the change %q:\n%s%s", c.args, status, change, out, errOut)
		}
	}
}
