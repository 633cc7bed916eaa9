package laptop

import (
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func TestPausedFunctionKeepsItsName(t *testing.T) {
	harness.LimitedParallel(t)
	m := Machine{Command: localCommands(t)}
	first := writeCheckout(t, m, "first", checkoutManifest)
	second := writeCheckout(t, m, "second", checkoutManifest)
	third := writeCheckout(t, m, "third", checkoutManifest)
	first.start()
	first.runCLI("pause", "billing")
	first.runCLI("down")
	wantSubstrings(t, second.start(), "billing runs as billing-2", "`slimfaas resume billing.slimfaas`")
	second.wantOwn(second.runCLI("call", "billing", "/who"))
	wantSubstrings(t, first.start(), "billing is paused")
	first.runCLI("down")
	harness.Must(t, os.RemoveAll(first.dir))
	third.start()
	third.wantOwn(third.runCLI("call", "billing", "/who"))

	second.runCLI("resume", "billing.slimfaas")
	second.runCLI("down")
	if output := second.start(); strings.Contains(output, "billing runs as") {
		t.Errorf("the resumed function still keeps its name:\n%s", output)
	}
}

// stoppedCheckout returns a first checkout that has stopped after prepare, and a second that has not started.
func stoppedCheckout(t *testing.T, prepare func(first *checkout)) (a adviceTest, first, second *checkout) {
	harness.LimitedParallel(t)
	m := Machine{Command: localCommands(t)}
	first = writeCheckout(t, m, "first", checkoutManifest)
	second = writeCheckout(t, m, "second", checkoutManifest)
	first.start()
	first.awaitJob()
	prepare(first)
	first.runCLI("down")
	return adviceTest{t, map[string]*checkout{".slimfaas": first, "-2": second}}, first, second
}

func TestJobsAndProcessesOfAStoppedProjectLoseTheirNames(t *testing.T) {
	_, first, second := stoppedCheckout(t, func(first *checkout) { first.runCLI("run", "reset-db", "--wait") })
	if output := second.start(); strings.Contains(output, "runs as") {
		t.Errorf("the stopped project keeps a name:\n%s", output)
	}
	wantCLI(t, second.Up, "logs reset-db", 1, "has not run yet")
	second.wantOwn(second.runCLI("run", "reset-db", "--wait"))
	second.wantOwnLogs("worker")
	wantSubstrings(t, first.start(), "job reset-db runs as reset-db-2: "+second.dir+" is running",
		"process worker runs as worker-2: "+second.dir+" is running")

	second.runCLI("down")
	second.start()
	second.wantOwnLogs("reset-db") // a project keeps its own runs
}

func TestJobKeepsItsNameWhileRunsOrSchedulesAreStored(t *testing.T) {
	var runID string
	a, first, second := stoppedCheckout(t, func(first *checkout) {
		first.runCLI("pause", "billing")
		runID = first.leaveRunAndSchedule()
	})
	wantSubstrings(t, second.start(), "job reset-db runs as reset-db-2: runs or schedules for "+first.dir,
		"`slimfaas jobs reset-db.slimfaas`", "`slimfaas jobs rm reset-db.slimfaas ID`")
	a.follow("jobs reset-db.slimfaas")
	second.runCLI("jobs", "rm", "reset-db.slimfaas", runID)
	if !isFullRun() { // the rest takes two more starts
		return
	}

	second.runCLI("down")
	output := second.start()
	url := regexp.MustCompile(`DELETE (\S+)/ID`).FindStringSubmatch(output)
	if url == nil {
		t.Fatalf("up does not say how to delete the schedule:\n%s", output)
	}
	var schedules []struct{ ID string }
	_, body, err := get(t.Context(), url[1])
	harness.Must(t, errors.Join(err, json.Unmarshal([]byte(body), &schedules)))
	for _, schedule := range schedules {
		r, _ := http.NewRequest(http.MethodDelete, url[1]+"/"+schedule.ID, nil)
		resp, err := Client.Do(r)
		harness.Must(t, err)
		resp.Body.Close()
	}
	second.runCLI("down")
	if output := second.start(); strings.Contains(output, "reset-db runs as") {
		t.Errorf("the advice has not freed the name:\n%s", output)
	}
}

func TestCallsOfADeletedDirectoryReachNoOtherProject(t *testing.T) {
	a, first, second := stoppedCheckout(t, func(first *checkout) {
		first.runCLI("call", "billing", "/who", "--async", "-H", "SlimFaas-Delay: 1h")
	})
	harness.Must(t, os.RemoveAll(first.dir))
	output := second.start()
	wantSubstrings(t, output, "billing runs as billing-2: calls for "+first.dir)
	wantCLI(t, second.Up, "calls billing", 0, "No pending async calls")
	if got := suggestionsIn(output); !slices.Equal(got, []string{"calls billing.slimfaas --cancel"}) {
		t.Fatalf("up suggests %q", got)
	}
	harness.Must(t, os.Mkdir(first.dir, 0o700))
	a.follow(suggestionsIn(output)...)
	harness.Must(t, os.Remove(first.dir))
	second.runCLI("down")

	// The name is now free, even for a project whose name is only guessed.
	guessed := newCheckout(t, second.machine, writeApp(t, "billing", map[string]string{"index.html": "x"}))
	if output := guessed.runCLI("up", "-d"); strings.Contains(output, "runs as") {
		t.Errorf("the deleted directory keeps its name:\n%s", output)
	}
}
