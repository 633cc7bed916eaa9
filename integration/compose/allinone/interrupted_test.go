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

func TestInterruptedAndCancelledRuns(t *testing.T) {
	testkit.SkipIfShort(t)
	startOnProxyNetwork(t, "-p", "127.0.0.1:30031:5001", "-e", "EDGE_OPERATOR_CIDRS=gateway",
		"-e", `SlimFaas__JobsConfiguration={"Configurations": {"backup": {"Image": "app",}}}`)
	p := newProject(t, "billing")
	p.write(projectHeader + savingJob)
	p.compose("up", "--no-start", "billing")
	awaitOutput(t, "jobs", " billing ", true)
	awaitOutput(t, "doctor", "all its jobs and schedules are ignored", true)

	const url = jobOperatorURL + "/job/billing"
	awaitRun := func(id, state string, attempts int, output string) {
		t.Helper()
		eventually(t, fmt.Sprintf("the run is %s after %d attempts, with the output %q", state, attempts, output), func() error {
			var run struct {
				State, Output string
				Attempts      int
			}
			body := runCommand(t, "", "curl", "-sS", "--retry", "30", "--retry-delay", "1", "--retry-all-errors", url+"/"+id)
			err := json.Unmarshal([]byte(body), &run)
			if err != nil || run.State != state || run.Attempts != attempts || run.Output != output {
				return fmt.Errorf("it is %s", body)
			}
			return nil
		})
	}
	start := func(backoffLimit string) (id string) {
		id = idPattern.FindString(runCommand(t, "", "curl", "-sSf", url, "-H", "Content-Type: application/json",
			"-d", `{"BackoffLimit":`+backoffLimit+`}`))
		awaitRun(id, "Running", 1, "")
		awaitOutput(t, "logs billing "+id, "working", true)
		return id
	}
	cancel := func(id, wantStatus string) {
		t.Helper()
		got := runCommand(t, "", "curl", "-sS", "-w", "%{http_code}", "-X", "POST", url+"/"+id+"/cancel")
		if !strings.HasSuffix(strings.TrimSpace(got), wantStatus) {
			t.Errorf("response to the cancellation = %s, want the status %s", got, wantStatus)
		}
	}
	const wholeOutput = "working\nsaved\n"
	cancelled, once, retried := start("0"), start("0"), start("1")
	cancel(cancelled, "200")
	awaitRun(cancelled, "Cancelled", 1, wholeOutput)
	cancel(cancelled, "409")

	docker(t, "restart", proxyContainer)
	awaitRun(once, "Failed", 1, wholeOutput)
	awaitRun(retried, "Running", 2, "")

	// After a crash, the saved result of the first attempt must not end the second.
	docker(t, "kill", proxyContainer)
	docker(t, "start", proxyContainer)
	awaitOutput(t, "logs billing "+retried, "working", true)
	awaitRun(retried, "Running", 2, "")

	docker(t, "restart", proxyContainer)
	awaitRun(retried, "Failed", 2, wholeOutput)
	awaitRun(cancelled, "Cancelled", 1, wholeOutput)
}
