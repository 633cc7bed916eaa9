package cli_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestRestartAndPauseSendTheirTimeoutAndShowCuts(t *testing.T) {
	t.Parallel()
	const cuts = `"Cuts":[{"AgoMs":3600000,"Detail":"an old cut"},{"AgoMs":0,"Detail":"fib-0 was stopped"}]`
	for _, c := range []struct {
		args, query string
		status      int
		stderr      string
	}{
		{"restart fib", "", 0, "waiting for running calls: 1 open on fib-0\nfib-0 was stopped\n"},
		{"restart fib --timeout 1m30s", "timeout=90", 0, "fib-0 was stopped\n"},
		{"pause fib --force", "timeout=0", 0, "fib-0 was stopped\n"},
		{"pause fib --timeout 500ms", "timeout=0.5", 0, "fib-0 was stopped\n"},
		{"pause fib --timeout 1s --force", "", 2, "either"},
		{"restart fib --timeout 0s", "", 2, "use --force"},
		{"restart fib --timeout 25h", "", 2, "at most 24h"},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet {
				io.WriteString(w, `{"Pause":{"Stopped":true},`+cuts+`}`)
				return
			}
			if r.URL.RawQuery != c.query {
				t.Errorf("%s: the query is %q, want %q", c.args, r.URL.RawQuery, c.query)
			}
			io.WriteString(w, `{"Restarting":true,"Awaited":["1 open on fib-0"],"AwaitsOpenCalls":true}`)
		}))
		status, _, stderr := runCommand(t, server.URL, strings.Fields(c.args)...)
		server.Close()
		if status != c.status || !strings.Contains(stderr, c.stderr) || strings.Contains(stderr, "an old cut") {
			t.Errorf("%s: status %d, %q", c.args, status, stderr)
		}
	}
}

func TestDrainingFunctionIsNotReportedAsStopped(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"Function":"fib","Replicas":{"Draining":1},"Awaited":["a callback"]}`)
	}))
	defer server.Close()
	for args, want := range map[string]string{
		"explain fib":        "fib is draining:",
		"pause fib --wait 0": "fib is being paused, and its replicas may still be running;",
	} {
		status, out, stderr := runCommand(t, server.URL, strings.Fields(args)...)
		if status != 0 || !strings.HasPrefix(out, want) {
			t.Errorf("%s: status %d, %q, %q", args, status, out, stderr)
		}
	}
}
