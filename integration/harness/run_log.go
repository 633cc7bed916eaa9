package harness

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// RunLog is the path of a file to which job runs append "+ NAME" when they start and "- NAME" when they
// finish.
type RunLog string

// NewRunLog returns a RunLog in a temporary directory.
func NewRunLog(t *testing.T) RunLog { return RunLog(filepath.Join(t.TempDir(), "book")) }

// JobYAML returns a manifest section with the job "write". A run logs its first argument and exits with its
// second argument as the exit code. more holds additional annotations.
func (l RunLog) JobYAML(parallel int, more ...string) string {
	return fmt.Sprintf(`jobs:
  write:
    command: [sh, -c, 'echo "+ $1" >> %s; sleep 0.05; echo "- $1" >> %[1]s; exit $2', sh]
    backoffLimit: 0
    annotations: {SlimFaas/Job: "true", SlimFaas/NumberParallelJob: "%d"%s}
`, l, parallel, strings.Join(append([]string{""}, more...), ", "))
}

// Read returns how many times each run has started, and the largest number of concurrent runs.
func (l RunLog) Read(t *testing.T) (starts map[string]int, maxConcurrent int) {
	t.Helper()
	text, err := os.ReadFile(string(l))
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	starts = map[string]int{}
	now := 0
	for line := range strings.Lines(string(text)) {
		if sign, run, _ := strings.Cut(strings.TrimSpace(line), " "); sign == "+" {
			starts[run]++
			now++
			maxConcurrent = max(maxConcurrent, now)
		} else {
			now--
		}
	}
	return starts, maxConcurrent
}

// CheckAllRunsFinished checks that exactly runs runs of job were accepted, that all have finished, and that
// the queue nodes agree.
func CheckAllRunsFinished(t *testing.T, c *cluster.Cluster, job string, runs int) {
	t.Helper()
	c.WaitForAgreement(30 * time.Second)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	all, err := c.Client(queueclient.Options{Name: t.Name()}).ListJobs(ctx, &wire.ListJobsRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range all.GetJobs() {
		if entry.GetJob().GetName() != job {
			continue
		}
		ended := entry.GetSucceeded() + entry.GetFailed() + entry.GetCancelled()
		if entry.GetAccepted() != uint64(runs) || ended != entry.GetAccepted() || entry.GetQueued() != 0 ||
			len(entry.GetBegun()) != 0 {
			t.Errorf("the counts of %s are %v", job, entry)
		}
	}
}
