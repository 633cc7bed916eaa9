package cli_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/telemetry"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// TestDoctorOutput compares the output for an edge's responses with a golden file. The integration tests cover
// what a real edge reports.
func TestDoctorOutput(t *testing.T) {
	t.Parallel()
	const (
		crash = `{"Kind":"crashing","Tone":"bad","Function":"shop","Text":"shop is crashing.",` +
			`"Why":"A replica failed: \u001b[2Jexit status 1.","Do":"Run ` + "`slimfaas logs shop`" + `."}`
		noKeys = `{"Name":"security","Summary":"not shown","Troubles":[{"Kind":"no-api-keys","Tone":"warn",` +
			`"Text":"No API keys are configured.","Why":"Anyone can wake functions.","Do":"Set EDGE_API_KEYS_FILE."}]}`
		queue = `{"Name":"queue","Summary":"3 of 3 nodes up, leader queue-1"}`
		disk  = `{"Name":"disk","Summary":"not shown","Unchecked":["No response from queue-2."]}`
	)
	withChecks := func(checks ...string) string {
		return fmt.Sprintf(`{"Version":"edge %s go1 linux/amd64","Checks":[{"Name":"versions","Summary":"v2 on edge-0"},%s]}`,
			telemetry.Version, strings.Join(checks, ","))
	}
	withCrashes := func(count int) string {
		return `{"Name":"functions","Troubles":[` + strings.Repeat(crash+",", count-1) + crash + `]}`
	}
	var transcript strings.Builder
	for _, c := range []struct{ name, args, response string }{
		{"healthy", "doctor", withChecks(queue)},
		{"problems", "doctor", withChecks(queue, withCrashes(1), disk, noKeys)},
		{"problems as JSON", "doctor --json", withChecks(withCrashes(1), disk)},
		{"ignored", "doctor --ignore no-api-keys", withChecks(noKeys)},
		{"incomplete", "doctor", withChecks(disk)},
		{"another version", "doctor", strings.Replace(withChecks(queue), "edge "+telemetry.Version, "edge v0.1.0", 1)},
		{"many of one kind", "doctor", withChecks(withCrashes(12))},
		{"no reason", "doctor", withChecks(strings.Replace(noKeys, "Anyone can wake functions.", "", 1))},
	} {
		edge := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, c.response)
		}))
		status, out, err := runCommand(t, edge.URL, strings.Fields(c.args)...)
		edge.Close()
		out = strings.NewReplacer(edge.URL, "http://EDGE", "version "+telemetry.Version, "version VERSION").Replace(out)
		fmt.Fprintf(&transcript, "# %s\n$ slimfaas %s\n%s%sexit status %d\n\n", c.name, c.args, out, err, status)
	}
	testkit.CompareGolden(t, "doctor.txt", transcript.String())
}

func TestDoctorFailsForCallersWhoAreNotOperators(t *testing.T) {
	t.Parallel()
	status, out, err := runCommand(t, startFakeEdge(t), "doctor")
	if status != 1 || out != "" || !strings.Contains(err, "operator") {
		t.Errorf("exit status %d, output %q, error %q", status, out, err)
	}
}
