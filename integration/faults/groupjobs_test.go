package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func TestRunningJobKeepsItsMember(t *testing.T) {
	harness.LimitedParallel(t)
	dir := t.TempDir()
	c, records := startGroup(t, cluster.Options{
		Queues: 1,
		Extra: fmt.Sprintf(`jobs:
  embed:
    command: [sh, -c, 'until test -e "$0/$1"; do sleep 0.1; done', %q]
    annotations: {SlimFaas/Job: "true", SlimFaas/DependsOn: llm}
`, dir),
	}, "llm", "speech")
	jobs := harness.JobClient{T: t, Cluster: c}
	first := jobs.StartRunWithRetry("embed", `{"Args":["first"]}`)
	second := jobs.StartRunWithRetry("embed", `{"Args":["second"]}`)
	jobs.WaitForRun("embed", first, "Running")
	served := make(chan struct{})
	go func() {
		defer close(served)
		callMember(t, c, 0, "speech", "")
	}()
	defer func() { <-served }()
	c.Eventually(time.Minute, "the run keeps llm", func() error {
		if _, body, err := c.Get(0, "/explain/llm"); !strings.Contains(string(body), "a run of job/embed depends on it") {
			return fmt.Errorf("%s %w", body, err)
		}
		return nil
	})
	harness.Sleep(groupDrainTimeout + time.Second)
	if stops := eventTimes(t, records, "term", "llm"); len(stops) > 0 {
		t.Errorf("llm was stopped at %v", stops)
	}
	harness.Must(t, os.WriteFile(filepath.Join(dir, "first"), nil, 0o600))
	<-served // the second run does not extend the turn
	harness.Must(t, os.WriteFile(filepath.Join(dir, "second"), nil, 0o600))
	jobs.WaitForRun("embed", second, "Succeeded")
}
