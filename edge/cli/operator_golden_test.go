package cli_test

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// testdata/operator/explain.json fills every row of `explain`. --json must pass on the unknown fields named Future.
func TestOperatorCommandsMatchGoldenFile(t *testing.T) {
	responses := map[string]string{
		"DELETE /names/app": `{"Released":true,"Project":"photos"}`,
		"POST /restart/db": `{"Restarting":true,"Replicas":{"Wanted":1},"AwaitsOpenCalls":true,` +
			`"Awaited":["1 open on db-0 at edge-0"]}`,
		"GET /explain/db": `{"Replicas":{"Wanted":1,"Ready":1}}`,
		"POST /restart/bad": `{"Restarting":true,"Replicas":{"Draining":1},"Awaited":["1 open on bad-1 at edge-0"],` +
			`"AwaitsOpenCalls":true,` +
			`"Restart":{"State":"Running","Wanted":2,"Cause":"Crashed","Detail":"bad-1: exit status 3"}}`,
		"GET /explain/bad":   `{"Restart":{"State":"Failed","Wanted":2,"OldReady":1,"Detail":"bad-1: exit status 3"}}`,
		"POST /restart/lost": `{"Replicas":{"Wanted":1},"Restart":{"State":"Running","Wanted":1}}`,
		"GET /explain/lost":  `{"Replicas":{"Wanted":1}}`,
		"GET /explain/off":   `{"Pause":{"Stopped":true}}`,
	}
	testkit.Simulate(t, func(t *testing.T) {
		address := cli.StartServer(t, func(w http.ResponseWriter, r *http.Request) {
			switch key := r.Method + " " + r.URL.Path; key {
			case "GET /":
				http.ServeFile(w, r, "testdata/problems/overview.json")
			case "GET /explain/chat", "PUT /scale/chat":
				http.ServeFile(w, r, "testdata/operator/explain.json")
			default:
				_, _ = io.WriteString(w, cmp.Or(responses[key], cannedResponses[key]))
			}
		})
		var transcript strings.Builder
		for _, line := range []string{
			"explain chat", "explain chat --json", "explain job/greet", "explain job/greet --json", "ls billing --json",
			"scale chat 0", "sleep chat", "sleep fib", "restart db", "restart web", "pause off", "resume fib",
			"names release app", "cluster", "cluster --json", "restart bad", "restart lost", "restart fib",
		} {
			status, out, errOut := runCommand(t, address, strings.Fields(line)...)
			fmt.Fprintf(&transcript, "$ slimfaas %s\n%s%sexit status %d\n\n", line, errOut, out, status)
		}
		got := strings.ReplaceAll(transcript.String(), address, "http://EDGE")
		testkit.CompareOutput(t, "testdata/operator/commands.golden", got)
	})
}
