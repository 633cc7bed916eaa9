package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/job"
)

// These types add descriptions for users to the parts of /jobs/status.
type (
	jobStatus   statusview.JobStatus
	jobSchedule statusview.JobSchedule
	jobRun      job.Status
)

// addJobHistory adds the schedules and results to a job's explanation, unless the queue does not respond.
func (e *Edge) addJobHistory(ctx context.Context, explanation json.RawMessage) json.RawMessage {
	var fields map[string]json.RawMessage
	var jobs []map[string]json.RawMessage
	if json.Unmarshal(explanation, &fields) != nil || e.DoJSON(ctx, http.MethodGet, "/jobs/status", nil, &jobs) != nil {
		return explanation
	}
	for _, entry := range jobs {
		for _, name := range []string{"Schedules", "LastRun", "ConsecutiveFailures", "ScheduleFailure"} {
			if entry[name] != nil && slices.Equal(entry["Name"], fields["Job"]) {
				fields[name] = entry[name]
			}
		}
	}
	merged, _ := json.Marshal(fields) // cannot fail: every value has just been decoded
	return merged
}

// problems returns the repeated failures, and the reasons why schedules are failing or cannot start a run.
func (j jobStatus) problems() (problems []string) {
	if j.ConsecutiveFailures > 1 {
		problems = append(problems, fmt.Sprintf("failed %d times in a row", j.ConsecutiveFailures))
	}
	if j.ScheduleFailure != "" {
		problems = append(problems, j.ScheduleFailure)
	}
	for _, schedule := range j.Schedules {
		if schedule.Problem != "" && !slices.Contains(problems, schedule.Problem) {
			problems = append(problems, schedule.Problem)
		}
	}
	return problems
}

func (j jobStatus) describeSchedules() string {
	switch len(j.Schedules) {
	case 0:
		return ""
	case 1:
		return jobSchedule(j.Schedules[0]).String()
	}
	return jobSchedule(j.Schedules[0]).String() + " and " + strconv.Itoa(len(j.Schedules)-1) + " more"
}

func (j jobStatus) describeNextRun() string {
	var times []int64
	for _, schedule := range j.Schedules {
		if next := valueOrZero(schedule.NextExecutionTimestamp); next > 0 && schedule.Problem == "" {
			times = append(times, next)
		}
	}
	if len(times) == 0 {
		return ""
	}
	return formatTimeUntil(slices.Min(times))
}

func formatTimeUntil(unixSeconds int64) string {
	return "in " + formatDuration(max(time.Second, time.Until(time.Unix(unixSeconds, 0))))
}

func (s jobSchedule) String() string {
	if valueOrZero(s.TimeZone) == "" {
		return s.Schedule
	}
	return s.Schedule + " (" + *s.TimeZone + ")"
}

func (s jobSchedule) describeNextRun() string {
	if valueOrZero(s.NextExecutionTimestamp) == 0 || s.Problem != "" {
		return "no upcoming run"
	}
	return "next run " + formatTimeUntil(*s.NextExecutionTimestamp)
}

// describeResult returns a text such as "Failed 5m ago", or "" if r is nil.
func (r *jobRun) describeResult() string {
	if r == nil {
		return ""
	}
	return r.State + " " + formatDuration(max(time.Second, time.Since(timeOrZero(r.FinishedAt)))) + " ago"
}

// describeDuration returns "" if r is nil or has never started.
func (r *jobRun) describeDuration() string {
	if r == nil || r.StartedAt == nil {
		return ""
	}
	return formatDuration(max(0, timeOrZero(r.FinishedAt).Sub(timeOrZero(r.StartedAt))))
}

func (r *jobRun) describe() string {
	text := r.describeResult()
	if duration := r.describeDuration(); duration != "" {
		text += ", after " + duration
	}
	if reason := valueOrZero(r.Reason); reason != "" {
		text += ": " + reason
	}
	return text
}
