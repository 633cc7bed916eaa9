package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// printJobExplanation prints the response of /explain/job, after addJobHistory.
func printJobExplanation(out io.Writer, resp []byte, suggest wire.Suggester) error {
	var result statusview.JobExplanation
	var history jobStatus
	if err := cmp.Or(json.Unmarshal(resp, &result), json.Unmarshal(resp, &history)); err != nil {
		return fmt.Errorf("reading the explanation: %w", err)
	}
	fmt.Fprintf(out, "%s: %s.\n", result.Job, printable.Escape(result.Reason))
	rows := [][]string{
		{"  Runs:", formatLabeledCounts("running", result.Running, "waiting", result.Queued)},
		{"  Parallelism:", strconv.Itoa(result.NumberParallelJob) + " (NumberParallelJob)"},
	}
	for _, entry := range history.Schedules {
		schedule := jobSchedule(entry)
		rows = append(rows, []string{"  Schedule:", schedule.String() + ", " + schedule.describeNextRun()})
	}
	if run := (*jobRun)(history.LastRun); run != nil {
		rows = append(rows, []string{"  Last run:", run.describe()})
	}
	for _, function := range result.UnreadyDependencies {
		rows = append(rows, []string{"  Waiting for:", function})
	}
	for _, run := range result.Runs {
		if run.Reason != "" {
			rows = append(rows, []string{"  " + run.State + ":", run.ID + ": " + run.Reason})
		}
	}
	for _, problem := range append(result.Problems, history.problems()...) {
		rows = append(rows, []string{"  Error:", problem})
	}
	if history.ConsecutiveFailures > 0 {
		rows = append(rows, []string{"  Next step:", "read the output with " + suggest.Command("logs", "job/"+result.Job)})
	}
	return PrintTable(out, rows)
}

// jobRows converts the JSON response of /jobs/status to table rows, starting with a header.
func jobRows(resp []byte) ([][]string, error) {
	var jobs []jobStatus
	err := json.Unmarshal(resp, &jobs)
	rows := [][]string{
		{"JOB", "VISIBILITY", "RUNNING", "WAITING", "PROBLEMS", "SCHEDULE", "NEXT RUN", "LAST RUN", "DURATION"},
	}
	for _, job := range jobs {
		lastRun := (*jobRun)(job.LastRun)
		rows = append(rows, []string{
			job.Name, string(job.Visibility),
			strconv.Itoa(len(job.RunningJobs)), strconv.FormatUint(job.QueueLength, 10),
			strings.Join(append(job.Problems, job.problems()...), "; "),
			job.describeSchedules(), job.describeNextRun(), lastRun.describeResult(), lastRun.describeDuration(),
		})
	}
	return rows, err
}

// runRows converts a JSON list of a job's runs to table rows, starting with a header.
func runRows(resp []byte) ([][]string, error) {
	var runs []statusview.ListedRun
	err := json.Unmarshal(resp, &runs)
	rows := [][]string{{"ID", "STATE", "CREATED", "STARTED", "DURATION", "REASON"}}
	for _, run := range runs {
		duration := ""
		if run.StartTimestamp > 0 && run.EndTimestamp > 0 {
			duration = formatDuration(time.Duration(max(0, run.EndTimestamp-run.StartTimestamp)) * 100)
		}
		rows = append(rows, []string{
			run.ID, run.Status, formatTicks(run.InQueueTimestamp), formatTicks(run.StartTimestamp), duration,
			valueOrZero(run.Reason),
		})
	}
	return rows, err
}

// noteOmittedRuns says so if the list of a job's runs has reached one of its limits.
func noteOmittedRuns(w io.Writer, resp []byte) {
	var runs []statusview.ListedRun
	_ = json.Unmarshal(resp, &runs) // runRows reports the error
	queuedCount := 0
	for _, run := range runs {
		if run.PositionInQueue >= 0 {
			queuedCount++
		}
	}
	if len(runs)-queuedCount >= job.ListedRuns {
		fmt.Fprintf(w, "Only the newest %d started runs are listed.\n", job.ListedRuns)
	}
	if queuedCount >= job.ListedRuns {
		fmt.Fprintf(w, "Only the next %d queued runs are listed.\n", job.ListedRuns)
	}
}

// formatTicks formats .NET ticks (units of 100 ns since the year 1) as a relative time. It returns "" if
// ticks is not positive.
func formatTicks(ticks int64) string {
	const unixEpochTicks = 621_355_968_000_000_000
	if ticks <= 0 {
		return ""
	}
	timestamp := time.UnixMicro((ticks - unixEpochTicks) / 10).Format(time.RFC3339)
	return relativeTime(&timestamp)
}
