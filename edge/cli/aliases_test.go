package cli_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestKubectlAndDockerSpellings(t *testing.T) {
	t.Parallel()
	address := startFakeEdge(t)
	for canonical, spellings := range map[string][]string{
		"ls":                            {"get", "get functions", "get fn", "functions ls", "function list"},
		"ls fib":                        {"get fib", "get function fib", "get function/fib"},
		"ls --json":                     {"ls -o json", "ls -ojson", "ls --output=json", "get functions -o json"},
		"explain fib":                   {"describe fib", "describe function fib", "describe function/fib"},
		"explain job/greet":             {"describe job greet"},
		"jobs":                          {"get jobs", "jobs ls", "jobs list"},
		"jobs greet --json":             {"get job greet -o json", "jobs ls greet -o json"},
		"calls fib":                     {"get calls fib", "calls ls fib"},
		"calls fib --cancel":            {"calls rm fib --all", "calls delete fib --all"},
		"calls " + callID + " --cancel": {"calls rm " + callID},
		"dead-letters list":             {"dead-letters ls", "get dead-letters"},
		"dead-letters purge fib --all":  {"dead-letters rm fib --all", "dead-letters delete fib --all"},
	} {
		_, want, _ := runCommand(t, address, strings.Fields(canonical)...)
		for _, line := range spellings {
			status, out, err := runCommand(t, address, strings.Fields(line)...)
			if status != 0 || out != want || want == "" {
				t.Errorf("slimfaas %s: status %d\n%s%swant the output of %s:\n%s", line, status, out, err, canonical, want)
			}
		}
	}
	for line, want := range map[string]string{
		"ls -o yaml":               "the only output format is json",
		"run greet --logs -o json": "json",
		"ls fibb":                  "did you mean fib?",
		"describe pod fib":         `unknown resource type "pod"`,
		"describe fn-fib-0":        "did you mean fib?",
		"get pods":                 "the types are functions, jobs",
		"logs fib -p":              "includes its earlier runs",
		"logs fib --previous":      "includes its earlier runs",
		"logs fib --nope":          "logs --help",
		"logs function/fibb":       `function or job "fibb" not found`,
		"dead-letters fib":         "dead-letters ls fib",
		"dead-letters redriv":      "did you mean redrive?",
		"info":                     "cluster",
		"stats":                    "top",
		"calls rm fib":             "--all",
		"jobs rm greet":            "a run ID",
		"jobs rm greet nope":       `run "nope" not found`,
		"functions rm fib":         "slimfaas down",
	} {
		status, _, err := runCommand(t, address, strings.Fields(line)...)
		if status == 0 || !strings.Contains(err, want) {
			t.Errorf("slimfaas %s: status %d, error %q; want %q", line, status, err, want)
		}
	}
}

func TestJobNamedLikeSubcommandStaysReachable(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `[{"Name":"list","Id":%q},{"Name":"delete"}]`, r.Method+" "+r.URL.Path)
	}))
	t.Cleanup(server.Close)
	for _, name := range []string{"list", "delete"} {
		if _, out, err := runCommand(t, server.URL, "jobs", name); !strings.Contains(out, "GET /job/"+name) {
			t.Errorf("slimfaas jobs %s does not list that job's runs:\n%s%s", name, out, err)
		}
	}
}
