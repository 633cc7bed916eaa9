package cli_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/program"
)

const (
	callID        = "0193e0a8-7d1c-7c3e-9b57-0a1b2c3d4e5f"
	waitingCallID = "0193e0a8-7d1c-7c3e-9b57-000000000001"
	deadCallID    = "0193e0a8-7d1c-7c3e-9b57-000000000002"
	unknownCallID = "0193e0a8-7d1c-7c3e-9b57-000000000003"
)

// cannedResponses maps a method and path to the fake edge's response body. The integration tests run the same
// commands against a real edge.
var cannedResponses = map[string]string{
	"GET /":                        `{"Version":"v1","Functions":[{"Name":"fib","State":"Asleep","Reason":"it sleeps: nobody calls it","ReasonCode":"Asleep","Visibility":"Public","NumberReady":0,"NumberRequested":0}]}`,
	"GET /status-function/fib":     `{}`,
	"GET /status-function/private": `{}`,
	"GET /explain/busy": `{"Function":"busy","Replicas":{"Wanted":4,"Ready":4},"Reason":"rps asks for 4 replicas","Scaling":{"Wanted":4,"Replicas":4,"Signals":[{"Name":"rps","Formula":"200 ÷ 50 = 4 replicas"}],` +
		`"Limits":[{"Name":"ReplicaMax","Words":"ReplicaMax is 4"}],"Changes":[{"AgoMs":2000,"From":2,"To":4,"Reason":"rps asks for 4 replicas"}]}}`,
	"GET /explain/web":        `{"Function":"web","Replicas":{"Wanted":2,"Ready":2},"Reason":"calls run","ScaledBy":"HorizontalPodAutoscaler web","AsyncCalls":"2 at once, because"}`,
	"GET /explain/odd":        `{"Function":"odd","Warnings":["SlimFaas/\u001b[31mX\u202e is not known"]}`,
	"GET /explain/fib":        `{"Function":"fib","Replicas":{"Wanted":1,"Ready":0,"Starting":1},"Reason":"calls wait","WhatWouldChangeIt":"quiet","Facts":{"Parked":2,"LastActiveAgoMs":61000},"NotReady":["fib-0: no such image","fib-1: the same"],"Problems":[]}`,
	"GET /explain/job/greet":  `{"Job":"greet","Reason":"the oldest of 2 runs waits: it waits for fib","Running":1,"Queued":2,"NumberParallelJob":1,"Awaited":["fib"],"Runs":[{"Id":"` + callID + `","State":"Queued","Why":"it waits for fib"}]}`,
	"POST /wake-function/fib": "",
	"PUT /scale/fib":          `{"Decision":0}`,
	"POST /restart/fib": `{"Restarting":true,"Replicas":{"Wanted":1},"AwaitsOpenCalls":true,` +
		`"Awaited":["1 open on fib-0 at edge-0"]}`,
	"POST /restart/web": `{"Replicas":{"Wanted":0}}`,
	"GET /async-calls": `[{"Id":"` + callID +
		`","Function":"fib","State":"Waiting","StartedAt":"2026-01-02T03:04:05.000Z","Tries":1,"MaxTries":3,"LastStatus":503}]`,
	"GET /dead-letters":      `[{"Function":"fib","Dead":1}]`,
	"GET /dead-letters/fibb": `[]`,
	"DELETE /async-calls":    `{"Cancelled":2}`,
	"GET /async-calls/" + callID: `{"Id":"` + callID +
		`","Function":"fib","State":"Succeeded","Tries":1,"MaxTries":3,"FinishedAt":"2026-01-02T03:04:05.000Z"}`,
	"DELETE /async-calls/" + callID: "",
	"GET /dead-letters/fib": `[{"Id":"` + callID +
		`","Function":"fib","State":"Dead","Tries":3,"MaxTries":3,"LastError":"connection refused"}]`,
	"POST /dead-letters/fib/redrive":  `{"Redriven":1}`,
	"DELETE /dead-letters/fib":        `{"Purged":4}`,
	"GET /dead-letters/gone":          `[]`,
	"POST /dead-letters/gone/redrive": `{"Redriven":0}`,
	"POST /publish-event/news/":       `[{"Function":"fib","Replica":"fib-0","Status":200,"DurationMs":3}]`,
	"POST /publish-event/bad/":        `[{"Function":"fib","Replica":"fib-0","Status":500,"Error":"it answered 500"}]`,
	"GET /jobs/status":                `[{"Name":"greet","Visibility":"Private","QueueLength":2,"RunningJobs":[{}]}]`,
	"GET /job/greet": `[{"Id":"` + callID +
		`","Status":"Running","InQueueTimestamp":639000000000000000,"StartTimestamp":-1}]`,
	"POST /job/greet": `{"Id":"` + callID + `"}`,
	"POST /job/fails": `{"Id":"` + callID + `"}`,
	"GET /job/greet/" + callID: `{"Id":"` + callID +
		`","State":"Succeeded","ExitCode":0,"Output":"hello\n","FinishedAt":"2026-01-02T03:04:05.000Z"}`,
	"GET /job/fails/" + callID: `{"Id":"` + callID +
		`","State":"Failed","ExitCode":7,"Reason":"it ended","FinishedAt":"2026-01-02T03:04:05.000Z"}`,
	"GET /logs/fib":                      "fib says hello\n",
	"GET /job/greet/" + callID + "/logs": "hello\n",
	"GET /cluster":                       `{"Installation":"x","Queue":{"Leader":"queue-1","Members":[{"Name":"queue-1","Voter":true}]},"Scaler":{"Leader":""},"Edges":[{"Name":"edge-0"}]}`,
	"GET /function/fib/":                 "Hello",

	"GET /async-calls/" + waitingCallID: `{"Function":"gone","State":"Waiting","NextTryAt":"2126-01-02T03:04:05.000Z"}`,
	"GET /async-calls/" + deadCallID:    `{"Function":"fib","State":"Dead"}`,
	"DELETE /pause/fib":                 "",
	"DELETE /pause/gone":                "",
}

// startFakeEdge starts a fake of the SlimFaas proxy and returns its URL. It serves cannedResponses and echoes
// calls to the function "fib". The function "private" exists but is hidden from the caller, "fussy" responds
// with an error of its own, and the job name "x" is invalid. Anything else gets a 404.
func startFakeEdge(t *testing.T) string {
	t.Helper()
	return cli.StartServer(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		response, known := cannedResponses[r.Method+" "+r.URL.Path]
		switch {
		case strings.HasPrefix(r.URL.Path, "/async-function/fib/"):
			w.Header().Set("SlimFaas-Element-Id", callID)
			w.WriteHeader(http.StatusAccepted)
		case strings.HasPrefix(r.URL.Path, "/function/fib/") && !known:
			fmt.Fprintf(w, "%s %s %q %s", r.Method, r.URL.Path, body, r.Header.Get("X-A"))
		case strings.HasPrefix(r.URL.Path, "/function/private/"):
			problem.Write(w, problem.Problem{Type: "urn:slimfaas:not-found", Status: 404, Detail: "It is not for this caller."})
		case strings.HasPrefix(r.URL.Path, "/function/fussy/"):
			problem.Write(w, problem.Problem{Type: "https://example.com/no-tea", Status: 418, Detail: "I am a teapot."})
		case r.URL.Path == "/job/x":
			problem.Write(w, problem.Problem{Status: 400, Detail: `The job name "x": expected 3 to 30 letters.`})
		case !known:
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusNotFound)
			_, _ = io.WriteString(w, `{"title":"Not found","detail":"There is nothing at this path."}`)
		default:
			_, _ = io.WriteString(w, response)
		}
	})
}

// runCommand runs one command line against the edge at address.
func runCommand(t *testing.T, address string, args ...string) (status int, out, err string) {
	t.Helper()
	var stdout, stderr bytes.Buffer
	root := cli.New("slimfaas", "", cli.ConnectTo(address))
	status = cli.Main(t.Context(), root, args, program.Terminal{
		In:  strings.NewReader("typed"),
		Out: &stdout,
		Err: &stderr,
	})
	return status, stdout.String(), stderr.String()
}

func TestCommandOutputAndExitStatus(t *testing.T) {
	t.Parallel()
	address := startFakeEdge(t)
	for _, c := range []struct {
		// args is the command line; out and err are substrings of the expected stdout and stderr.
		args     string
		status   int
		out, err string
	}{
		{"ls", 0, "fib       Asleep  0/0    Public      no recent calls", ""},
		{"ls --json", 0, `"State": "Asleep"`, ""},
		{"explain fib", 0, "fib is not ready: fib-0: no such image.\n", ""},
		{"explain fib", 0, "  Not ready:  fib-0: no such image\n              fib-1: the same\n", ""},
		{"explain fib", 0, "  Replicas:     1 desired, 1 starting\n  Reason:       calls wait\n" +
			"  Open calls:   2 waiting for a replica\n  Last active:  1m1s ago\n", ""},
		{"explain job/greet",
			0, "greet: the oldest of 2 runs waits: it waits for fib.\n  Runs:         1 running, 2 waiting\n", ""},
		{"explain job/nope", 1, "", `job "nope" not found`},
		{"explain busy", 0, "  Replicas:    4 desired, 4 ready\n  Open calls:  none\n" +
			"  rps:         200 ÷ 50 = 4 replicas\n  Limit:       ReplicaMax: ReplicaMax is 4\n" +
			"  Scaled:      2s ago from 2 to 4: rps asks for 4 replicas\n", ""},
		{"explain web", 0, "  Scaled by:    HorizontalPodAutoscaler web\n  Open calls:   none\n" +
			"  Async calls:  2 at once, because\n", ""},
		{"explain odd", 0, `SlimFaas/\x1b[31mX\u202e is not known`, ""},
		{"explain nope", 1, "", "slimfaas explain: function \"nope\" not found; `slimfaas ls` lists the functions\n"},
		{"explain fibb", 1, "", `function "fibb" not found (did you mean fib?)`},
		{"explain Fib", 1, "", `(did you mean fib?)`},
		// The function "private" is hidden from the caller, so it is not suggested.
		{"explain privat", 1, "", "function \"privat\" not found; `slimfaas ls`"},
		{"explain job/gret", 1, "", "(did you mean greet?)"},
		{"call fibb", 1, "", "(did you mean fib?)"},
		{"wake fibb", 1, "", "(did you mean fib?)"},
		{"scale fibb 1", 1, "", "(did you mean fib?)"},
		{"restart fibb", 1, "", "(did you mean fib?)"},
		{"logs gret", 1, "", "(did you mean greet?)"},
		{"run gret", 1, "", "(did you mean greet?)"},
		{"dead-letters list fibb", 1, "", "(did you mean fib?)"},
		{"wake fib", 0, "fib is waking up", ""},
		{"wake fib --wait 30s", 0, "fib is ready", ""},
		{"wake fib --wait 1h", 2, "", "at most 1m"},
		{"wake", 2, "", "specify a function"},
		{"scale fib 3 --for 90s", 0, "fib is scaled to 3 replicas for 1m30s", ""},
		{"scale fib 3 -for 90s", 0, "fib is scaled to 3 replicas for 1m30s", ""},
		{"scale -for=90s fib 3", 0, "fib is scaled to 3 replicas for 1m30s", ""},
		{"scale fib many", 2, "", `invalid replica count "many"`},
		{"scale nope 1", 1, "", `function "nope" not found`},
		{"restart fib", 0, "fib is restarted\n", "running calls: 1 open on fib-0"},
		{"restart web", 0, "web is asleep", ""},
		{"restart nope", 1, "", `function "nope" not found`},
		{"call fib", 0, "Hello", ""},
		{"call -X put fib a/b -H X-A:1 -d @-", 0, `PUT /function/fib/a/b "typed" 1`, ""},
		{"call fib a -d x", 0, `POST /function/fib/a "x" `, ""},
		{"call fib -i", 0, "HTTP/1.1 200 OK", ""},
		{"call fib a --async -d x", 0, callID + "\n", ""},
		{"call fib a -async -d x", 0, callID + "\n", ""},
		{"call fib a -d -async", 0, `POST /function/fib/a "-async" `, ""}, // a flag's value is not rewritten
		{"call fib a -id -async", 0, `POST /function/fib/a "-async" `, ""},
		{"call fib a -XPUT -data x", 0, `PUT /function/fib/a "x" `, ""},
		{"call fib -- -async", 0, `GET /function/fib/-async "" `, ""},
		{"call -help", 0, "Usage:", ""},
		{"ls -json", 0, `"State": "Asleep"`, ""},
		{"call nope", 1, "", `function "nope" not found`},
		{"call private", 1, "", "slimfaas call: It is not for this caller. (404)\n"},
		{"call fussy", 1, "teapot", "the function responded with 418"},
		{"explain private", 1, "", "to operators only"},
		{"call fib -H nonsense", 2, "", "Name: value"},
		{"call fib -d @/nowhere", 1, "", "reading the request body"},
		{"publish news", 0, "fib       fib-0    200", ""},
		{"publish bad", 1, "it answered 500", "1 of 1 deliveries failed"},
		{"publish nobody", 1, "", "has no subscribers"},
		{"calls fib", 0, "fib       Retrying  1 of 3", ""},
		{"calls fib --cancel", 0, "2 calls of fib cancelled", ""},
		{"calls --cancel", 2, "", "--cancel requires"},
		{"calls --wait", 2, "", "--wait requires"},
		{"calls " + callID + " --wait", 0, "Succeeded", ""},
		{"calls " + callID + " --cancel", 0, "call " + callID + " cancelled", ""},
		{"dead-letters list", 0, "connection refused", ""},
		{"dead-letters list fib --json", 0, `"LastError": "connection refused"`, ""},
		{"dead-letters list gone", 1, "", `function "gone" not found`},
		{"dead-letters redrive fib", 0, "1 dead letter of fib queued for retry", ""},
		{"dead-letters redrive fib " + callID, 0, "1 dead letter", ""},
		{"dead-letters redrive fib that", 2, "", `invalid ID "that"`},
		{"calls " + callID, 0, "FINISHED", ""},
		{"calls " + waitingCallID, 0, "NEXT ATTEMPT", ""},
		{"calls " + waitingCallID, 0, "Delayed  0  ", ""},
		{"resume fib", 0, "fib is resumed", ""},
		{"resume gone", 0, "gone no longer exists", ""},
		{"dead-letters redrive gone " + waitingCallID, 1, "", "is not a dead letter: its state is Delayed"},
		{"dead-letters redrive gone " + deadCallID, 1, "", "the call was sent to fib"},
		{"dead-letters redrive gone " + unknownCallID, 1, "", "may have been retried or deleted"},
		{"dead-letters redrive gone", 1, "", `function "gone" not found`},
		{"dead-letters purge fib", 2, "", "--all"},
		{"dead-letters purge fib --all", 0, "4 dead letters of fib deleted", ""},
		{"dead-letters lst", 2, "", "did you mean list?"},
		{"run greet world", 0, callID + "\n", ""},
		{"run greet world --wait", 0, "hello\n", ""},
		{"run fails --wait", 1, "", " failed with exit code 7: it ended"},
		{"run greet world --logs", 0, "hello\n", ""},
		{"logs fib", 0, "fib says hello\n", ""},
		{"logs fib --tail all", 0, "fib says hello\n", ""},
		{"logs fib --tail 10001", 2, "", "a number from 0 to 10000"},
		{"logs fib --since yesterday", 2, "", "--since must be a duration"},
		{"logs fib --since 5m", 0, "fib says hello\n", ""},
		{"logs greet --timestamps", 0, "hello\n", ""},
		{"logs greet", 0, "hello\n", ""},
		{"logs greet " + callID + " -f", 0, "hello\n", ""},
		{"logs greet nope", 1, "", `run "nope" of job "greet" not found`},
		{"logs private", 1, "", "to operators only"},
		{"logs nope", 1, "", `function or job "nope" not found`},
		{"logs x", 1, "", `function or job "x" not found`},
		{"sleep fib", 0, "fib goes to sleep\n", ""},
		{"top", 1, "", "Try `slimfaas ls --watch`"},
		{"stop fib", 0, "fib goes to sleep\n", ""},
		{"sleep nope", 1, "", `function "nope" not found`},
		{"status", 0, "fib       Asleep", ""},
		{"run -- npm start", 1, "", "use `slimfaas up -- npm start`"},
		{"run greet -e PLACE", 2, "", "NAME=value"},
		{"run nope", 1, "", `job "nope" not found`},
		{"jobs", 0, "greet  Private     1        2", ""},
		{"jobs greet", 0, "Running", ""},
		{"jobs nope", 1, "", `job "nope" not found`},
		{"cluster", 0, "queue-1", ""},
		{"wkae fib", 2, "", "did you mean wake?"},
		{"nonsense", 2, "", "run `slimfaas --help` for a list"},
		{"ls --nonsense", 2, "", "`slimfaas ls --help`"},
		{"__complete wake f", 0, "fib\n", ""},
	} {
		status, out, err := runCommand(t, address, strings.Fields(c.args)...)
		if status != c.status || !strings.Contains(out, c.out) || !strings.Contains(err, c.err) ||
			status != 0 && strings.Count(err, "\n") != 1 {
			t.Errorf("slimfaas %s: %d\n%s%s", c.args, status, out, err)
		}
	}
}

// listCommandPaths returns the arguments that select each subcommand of c, recursively.
func listCommandPaths(c *cobra.Command, commandPath []string) (all [][]string) {
	for _, sub := range c.Commands() {
		path := append(slices.Clone(commandPath), sub.Name())
		all = append(append(all, path), listCommandPaths(sub, path)...)
	}
	return all
}

// Each command's --help succeeds without connecting to an edge. If the edge is unreachable, each command
// either prints its help or fails with a one-line error.
func TestHelpDoesNotConnect(t *testing.T) {
	t.Parallel()
	connected := false
	newRoot := func() *cobra.Command {
		return cli.New("slimfaas", "", func(context.Context) (*cli.Edge, error) {
			connected = true
			return nil, context.Canceled
		})
	}
	commands := listCommandPaths(newRoot(), nil)
	if len(commands) < 14 {
		t.Errorf("there are %d commands", len(commands))
	}
	for _, commandPath := range commands {
		var out, err bytes.Buffer
		if status := cli.Main(t.Context(), newRoot(), append(commandPath, "--help"),
			program.Terminal{Out: &out, Err: &err}); status != 0 || connected || !strings.Contains(out.String(), "Usage:") {
			t.Errorf("%v --help: %d, connected: %v\n%s%s", commandPath, status, connected, out.String(), err.String())
		}
		status, stdout, stderr := runCommand(t, "http://127.0.0.1:1", commandPath...)
		lines := strings.Count(stderr, "\n")
		if ok := status == program.ExitOK && stdout != "" && lines == 0 || status > 0 && lines == 1 && stdout == ""; !ok {
			t.Errorf("%v without an edge: %d\n%s%s", commandPath, status, stdout, stderr)
		}
	}
}

// The edge refuses both callers alike, but lists the job only for the operator.
func TestRunExplainsPrivateJobOnlyToOperator(t *testing.T) {
	t.Parallel()
	for jobs, want := range map[string]string{
		`[{"Name":"backup","Visibility":"Private"}]`: `job "backup" is private`,
		`[]`: `job "Backup" not found`,
	} {
		edge := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/jobs/status" {
				fmt.Fprint(w, jobs)
				return
			}
			problem.Write(w, problem.Problem{Type: "urn:slimfaas:not-found", Status: http.StatusNotFound})
		}))
		t.Cleanup(edge.Close)
		if status, _, err := runCommand(t, edge.URL, "run", "Backup"); status != 1 || !strings.Contains(err, want) {
			t.Errorf("with the jobs %s: exit status %d and %q, want %q", jobs, status, err, want)
		}
	}
}
