package transparency

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// clientPrograms are scripts that use third-party HTTP clients. Each runs the same six checks against two
// base URLs and prints the results.
var clientPrograms = []struct {
	name       string
	command    []string
	env        string
	skipReason string // shown when the client is not installed
}{
	{"JDK HttpClient", []string{"java", "testdata/clients/Calls.java"}, "", "a JDK of 17 or later is not installed"},
	{"Node fetch", []string{"node", "testdata/clients/fetch.mjs"}, "", "Node is not installed"},
	{"Node http", []string{"node", "testdata/clients/http.mjs"}, "", "Node is not installed"},
	{"Node http2", []string{"node", "testdata/clients/http2.mjs"}, "", "Node is not installed"},
	{"Python http.client", []string{"python3", "testdata/clients/calls.py"}, "", "Python is not installed"},
	{"Python requests", []string{"python3", "testdata/clients/calls_requests.py"}, "",
		"Python is not installed, or has no requests"},
	{"curl", []string{"sh", "testdata/clients/curl.sh"}, "", "curl is not installed"},
	{"curl --http2", []string{"sh", "testdata/clients/curl.sh"}, "OPTIONS=--http2", "curl is not installed"},
}

const wantProgramOutput = `
get: there
post: 5
stream: 300000
redirect: there
after early answers: 20
large upload: 413
`

// testLibrary runs a client script against the function directly and through SlimFaas, and checks both
// outputs.
func testLibrary(t *testing.T, st *clientStack, command []string, env, skipReason string) {
	t.Helper()
	for _, probeCommand := range [][]string{
		{command[0], "--version"}, {"curl", "--version"}, {"python3", "-c", "import requests"},
	} {
		isRequired := probeCommand[0] == command[0] || probeCommand[0] == "curl" && strings.Contains(command[1], "curl")
		if probeCommand[0] == "python3" {
			isRequired = strings.Contains(command[1], "requests")
		}
		if isRequired && probeCommand[0] != "sh" &&
			exec.CommandContext(t.Context(), probeCommand[0], probeCommand[1:]...).Run() != nil {
			t.Skip(skipReason)
		}
	}
	cmd := exec.CommandContext(t.Context(), command[0],
		append(command[1:], "http://"+st.apps["app"].address, "http://"+st.edgeAddress+"/function/app")...)
	cmd.Env = append(os.Environ(), env)
	out, err := cmd.CombinedOutput()
	// The script prints "--" before its results for each base URL.
	_, sections, _ := strings.Cut(string(out), "--")
	direct, proxied, _ := strings.Cut(sections, "--")
	if err != nil || direct != wantProgramOutput {
		t.Errorf("direct to the function: %v\n%s", err, out)
	}
	if proxied != wantProgramOutput {
		t.Errorf("through SlimFaas:%s", proxied)
	}
}
