package harness

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

// ScheduleDueNow returns the values for a job schedule that fires at once, and then not for a year: a cron
// expression for the current minute, and a time one minute earlier for the schedule's Since field. SlimFaas
// catches up on the occurrences after Since, so it runs the one whose minute has already begun.
func ScheduleDueNow() (cronExpression, activeSince string) {
	minute := time.Now().UTC().Truncate(time.Minute)
	return CronForMinute(minute), minute.Add(-time.Minute).Format(time.RFC3339)
}

// CronForMinute returns a cron expression that matches the given minute once a year.
func CronForMinute(minute time.Time) string {
	return fmt.Sprintf("%d %d %d %d *", minute.Minute(), minute.Hour(), minute.Day(), minute.Month())
}

// CheckScheduleIdempotencyKey checks that repeating a request with one idempotency key creates only one
// schedule, and that a different body under the same key replaces that schedule. It calls afterFirstCreate
// before the first repetition, so that the test can inject a fault.
func (j JobClient) CheckScheduleIdempotencyKey(jobName, scheduleJSON string, afterFirstCreate func()) {
	j.T.Helper()
	headerWithKey := JSONHeader.Clone()
	headerWithKey.Set("Idempotency-Key", "nightly")
	createSchedule := func(body string) (responseText string) {
		j.T.Helper()
		j.Cluster.Eventually(30*time.Second, "a schedule is created", func() error {
			status, respBody, err := j.Cluster.Do(0, http.MethodPost, "/job-schedules/"+jobName, headerWithKey, []byte(body))
			responseText = string(respBody)
			return CheckStatus(status, http.StatusCreated, respBody, err)
		})
		return responseText
	}
	preexistingCount := 0
	listNewSchedules := func() (schedules []struct {
		Args []string
		ID   string `json:"Id"`
	},
	) {
		j.T.Helper()
		j.Do(http.MethodGet, "/job-schedules/"+jobName, "", &schedules)
		return schedules[min(preexistingCount, len(schedules)):]
	}
	preexistingCount = len(listNewSchedules())
	firstResponse := createSchedule(scheduleJSON)
	afterFirstCreate()
	for range 2 {
		if repeatedResponse := createSchedule(scheduleJSON); repeatedResponse != firstResponse {
			j.T.Errorf("created as %s, and again as %s", firstResponse, repeatedResponse)
		}
	}
	if schedules := listNewSchedules(); len(schedules) != 1 || !strings.Contains(firstResponse, schedules[0].ID) {
		j.T.Errorf("created as %s, found %+v", firstResponse, schedules)
	}
	if replacementResponse := createSchedule(strings.Replace(scheduleJSON, "}", `,"Args":["new"]}`,
		1)); replacementResponse == firstResponse {
		j.T.Errorf("another schedule has the id %s, too", replacementResponse)
	}
	if schedules := listNewSchedules(); len(schedules) != 1 || !slices.Equal(schedules[0].Args, []string{"new"}) {
		j.T.Errorf("after replacing the schedule, found %+v", schedules)
	}
}
