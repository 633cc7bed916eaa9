package harness

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// RunLog is the path of a file to which each run appends "+ NAME" when it starts and "- NAME" when it finishes.
type RunLog string

// NewRunLog returns a RunLog in a temporary directory.
func NewRunLog(t *testing.T) RunLog { return RunLog(filepath.Join(t.TempDir(), "book")) }

// JobYAML returns a manifest section with a job named "write". A run of it writes its first argument to the
// log as NAME, and uses its second argument as the exit code.
func (l RunLog) JobYAML(maxParallelRuns int, extraAnnotations ...string) string {
	return fmt.Sprintf(`jobs:
  write:
    command: [sh, -c, 'echo "+ $1" >> %s; sleep 0.05; echo "- $1" >> %[1]s; exit $2', sh]
    backoffLimit: 0
    annotations: {SlimFaas/Job: "true", SlimFaas/NumberParallelJob: "%d"%s}
`, l, maxParallelRuns, strings.Join(append([]string{""}, extraAnnotations...), ", "))
}

// Read returns how many times each run has started, and the largest number of concurrent runs.
func (l RunLog) Read(t *testing.T) (startsByRun map[string]int, maxConcurrent int) {
	t.Helper()
	text, err := os.ReadFile(string(l))
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	startsByRun = map[string]int{}
	runningCount := 0
	for line := range strings.Lines(string(text)) {
		if startOrEndMark, runName, _ := strings.Cut(strings.TrimSpace(line), " "); startOrEndMark == "+" {
			startsByRun[runName]++
			runningCount++
			maxConcurrent = max(maxConcurrent, runningCount)
		} else {
			runningCount--
		}
	}
	return startsByRun, maxConcurrent
}

// CheckAllRunsFinished checks that exactly wantRuns runs of a job were accepted, that all have finished, and
// that all queue nodes have the same state.
func CheckAllRunsFinished(t *testing.T, c *cluster.Cluster, jobName string, wantRuns int) {
	t.Helper()
	c.WaitForAgreement(30 * time.Second)
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Deadline)
	defer cancel()
	resp, err := c.Client(queueclient.Options{Name: t.Name()}).ListJobs(ctx, &wire.ListJobsRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range resp.GetJobs() {
		if entry.GetJob().GetName() != jobName {
			continue
		}
		// The protocol calls the runs that have started and not yet finished "begun".
		activeRuns := entry.GetBegun()
		finishedCount := entry.GetSucceeded() + entry.GetFailed() + entry.GetCancelled()
		if entry.GetAccepted() != uint64(wantRuns) || finishedCount != entry.GetAccepted() || entry.GetQueued() != 0 ||
			len(activeRuns) != 0 {
			t.Errorf("the counts of %s are %v", jobName, entry)
		}
	}
}
