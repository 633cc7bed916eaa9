package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"
)

// jobStatus is an item of /jobs/status.
type jobStatus struct {
	Name       string `json:"Name"`
	Visibility string `json:"Visibility"`
	QueuedRuns int    `json:"QueueLength"`
	// ActiveRuns has one element per run in progress. Only its length is used.
	ActiveRuns []struct{} `json:"RunningJobs"`
	Problems   []string   `json:"Problems"`
	jobHistory
}

// jobHistory says when a job runs, and how that has gone. An older release reports only the schedules.
type jobHistory struct {
	Schedules           []jobSchedule `json:"Schedules"`
	LastRun             *finishedRun  `json:"LastRun"`
	ConsecutiveFailures int           `json:"ConsecutiveFailures"`
}

type jobSchedule struct {
	Cron        string `json:"Schedule"`
	TimeZone    string `json:"TimeZone"`
	NextRunUnix int64  `json:"NextExecutionTimestamp"`
	Problem     string `json:"Problem"`
}

type finishedRun struct {
	State      string    `json:"State"`
	Reason     string    `json:"Reason"`
	StartedAt  time.Time `json:"StartedAt"`
	FinishedAt time.Time `json:"FinishedAt"`
}

// addJobHistory adds the fields of jobHistory to a job's explanation, unless the queue does not respond.
func (e *Edge) addJobHistory(ctx context.Context, explanation json.RawMessage) json.RawMessage {
	var fields map[string]json.RawMessage
	var jobs []map[string]json.RawMessage
	if json.Unmarshal(explanation, &fields) != nil || e.DoJSON(ctx, http.MethodGet, "/jobs/status", nil, &jobs) != nil {
		return explanation
	}
	for _, job := range jobs {
		for _, name := range []string{"Schedules", "LastRun", "ConsecutiveFailures"} {
			if job[name] != nil && slices.Equal(job["Name"], fields["Job"]) {
				fields[name] = job[name]
			}
		}
	}
	merged, _ := json.Marshal(fields) // cannot fail: every value has just been decoded
	return merged
}

// problems returns the repeated failures, and the reasons why schedules cannot start a run.
func (h jobHistory) problems() (problems []string) {
	if h.ConsecutiveFailures > 1 {
		problems = append(problems, fmt.Sprintf("failed %d times in a row", h.ConsecutiveFailures))
	}
	for _, schedule := range h.Schedules {
		if schedule.Problem != "" && !slices.Contains(problems, schedule.Problem) {
			problems = append(problems, schedule.Problem)
		}
	}
	return problems
}

func (h jobHistory) describeSchedules() string {
	switch len(h.Schedules) {
	case 0:
		return ""
	case 1:
		return h.Schedules[0].String()
	}
	return h.Schedules[0].String() + " and " + strconv.Itoa(len(h.Schedules)-1) + " more"
}

func (h jobHistory) describeNextRun() string {
	var times []int64
	for _, schedule := range h.Schedules {
		if schedule.NextRunUnix > 0 && schedule.Problem == "" {
			times = append(times, schedule.NextRunUnix)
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
	if s.TimeZone == "" {
		return s.Cron
	}
	return s.Cron + " (" + s.TimeZone + ")"
}

func (s jobSchedule) describeNextRun() string {
	if s.NextRunUnix == 0 || s.Problem != "" {
		return "no upcoming run"
	}
	return "next run " + formatTimeUntil(s.NextRunUnix)
}

// describeResult returns a text such as "Failed 5m ago", or "" if r is nil.
func (r *finishedRun) describeResult() string {
	if r == nil {
		return ""
	}
	return r.State + " " + formatDuration(max(time.Second, time.Since(r.FinishedAt))) + " ago"
}

// describeDuration returns "" if r is nil or has never started.
func (r *finishedRun) describeDuration() string {
	if r == nil || r.StartedAt.IsZero() {
		return ""
	}
	return formatDuration(max(0, r.FinishedAt.Sub(r.StartedAt)))
}

func (r *finishedRun) describe() string {
	text := r.describeResult()
	if duration := r.describeDuration(); duration != "" {
		text += ", after " + duration
	}
	if r.Reason != "" {
		text += ": " + r.Reason
	}
	return text
}
