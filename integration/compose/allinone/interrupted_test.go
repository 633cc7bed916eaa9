//go:build compose

package allinone

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// The job waits for SIGTERM, needs a second to save its work, and exits with 0.
const savingJob = `  billing:
    image: ` + demoImage + `
    networks: [proxy]
    profiles: [jobs]
    entrypoint: [/demo-function, work, 1s]
    labels: {SlimFaas/Job: "true", SlimFaas/DefaultVisibility: Public, SlimFaas/NumberParallelJob: "3"}
`

const (
	billingURL = jobOperatorURL + "/job/billing"
	anyOutput  = "*"
)

func awaitBillingRun(t *testing.T, id, state string, attempts int, output string) {
	t.Helper()
	eventually(t, fmt.Sprintf("the run is %s after %d attempts, with the output %q", state, attempts, output), func() error {
		var run struct {
			State, Output string
			Attempts      int
		}
		body := runCommand(t, "", "curl", "-sS", "--retry", "30", "--retry-delay", "1", "--retry-all-errors", billingURL+"/"+id)
		err := json.Unmarshal([]byte(body), &run)
		if err != nil || run.State != state || run.Attempts != attempts || (output != anyOutput && run.Output != output) {
			return fmt.Errorf("it is %s", body)
		}
		return nil
	})
}

func startBillingRun(t *testing.T, backoffLimit string) (id string) {
	t.Helper()
	id = idPattern.FindString(runCommand(t, "", "curl", "-sSf", billingURL, "-H", "Content-Type: application/json",
		"-d", `{"BackoffLimit":`+backoffLimit+`}`))
	awaitBillingRun(t, id, "Running", 1, "")
	awaitOutput(t, "logs billing "+id, "working", true)
	return id
}

func TestInterruptedAndCancelledRuns(t *testing.T) {
	testkit.SkipIfShort(t)
	startOnProxyNetwork(t, "-p", "127.0.0.1:30031:5001", "-e", "EDGE_OPERATOR_CIDRS=gateway",
		"-e", `SlimFaas__JobsConfiguration={"Configurations": {"backup": {"Image": "app",}}}`)
	p := newProject(t, "billing")
	p.write(projectHeader + savingJob)
	p.compose("up", "--no-start", "billing")
	awaitOutput(t, "jobs", " billing ", true)
	awaitOutput(t, "doctor", "all its jobs and schedules are ignored", true)

	cancel := func(id, wantStatus string) {
		t.Helper()
		got := runCommand(t, "", "curl", "-sS", "-w", "%{http_code}", "-X", "POST", billingURL+"/"+id+"/cancel")
		if !strings.HasSuffix(strings.TrimSpace(got), wantStatus) {
			t.Errorf("response to the cancellation = %s, want the status %s", got, wantStatus)
		}
	}
	const wholeOutput = "working\nsaved\n"
	cancelled, once, retried := startBillingRun(t, "0"), startBillingRun(t, "0"), startBillingRun(t, "1")
	cancel(cancelled, "200")
	awaitBillingRun(t, cancelled, "Cancelled", 1, wholeOutput)
	cancel(cancelled, "409")

	docker(t, "restart", proxyContainer)
	awaitBillingRun(t, once, "Failed", 1, wholeOutput)
	awaitBillingRun(t, retried, "Running", 2, "")

	// After a crash, the saved result of the first attempt must not end the second.
	docker(t, "kill", proxyContainer)
	docker(t, "start", proxyContainer)
	awaitOutput(t, "logs billing "+retried, "working", true)
	awaitBillingRun(t, retried, "Running", 2, "")

	docker(t, "restart", proxyContainer)
	awaitBillingRun(t, retried, "Failed", 2, wholeOutput)
	awaitBillingRun(t, cancelled, "Cancelled", 1, wholeOutput)
}

func TestRunThatGetsItsStopSignalHasNotSucceeded(t *testing.T) {
	testkit.SkipIfShort(t) // it restarts the engine, and a retry waits 15 s
	skipUnlessOwnEngine(t)
	startOnProxyNetwork(t, "--restart", "unless-stopped", "-p", "127.0.0.1:30031:5001", "-e", "EDGE_OPERATOR_CIDRS=gateway")
	p := newProject(t, "billing")
	p.write(projectHeader + savingJob)
	p.compose("up", "--no-start", "billing")
	awaitOutput(t, "jobs", " billing ", true)
	containerOf := func(id string) string { return docker(t, "ps", "--quiet", "--filter", "label=slimfaas.io/run="+id) }
	const wholeOutput = "working\nsaved\n"

	once, retried := startBillingRun(t, "0"), startBillingRun(t, "1")
	docker(t, "stop", containerOf(once), containerOf(retried))
	awaitBillingRun(t, once, "Failed", 1, wholeOutput)
	awaitBillingRun(t, retried, "Running", 2, "")
	awaitOutput(t, "logs billing "+retried, "working", true)

	last := retried
	once, retried = startBillingRun(t, "0"), startBillingRun(t, "1")
	restartEngine(t, func() {})
	awaitBillingRun(t, last, "Failed", 2, anyOutput) // the engine may exit before the output is read
	awaitBillingRun(t, once, "Failed", 1, anyOutput)
	awaitBillingRun(t, retried, "Running", 2, "")
	awaitOutput(t, "logs billing "+retried, "working", true)
	docker(t, "stop", containerOf(retried)) // or it would keep the network in use
	awaitBillingRun(t, retried, "Failed", 2, wholeOutput)
}
