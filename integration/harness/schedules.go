package harness

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

// ScheduleDueNow returns a cron expression for the current minute and a Since time before that minute. A
// schedule with both is due immediately, as if it had been missed, and then not for a year.
func ScheduleDueNow() (schedule, since string) {
	minute := time.Now().UTC().Truncate(time.Minute)
	return CronForMinute(minute), minute.Add(-time.Minute).Format(time.RFC3339)
}

// CronForMinute returns a cron expression that matches the given minute once a year.
func CronForMinute(minute time.Time) string {
	return fmt.Sprintf("%d %d %d %d *", minute.Minute(), minute.Hour(), minute.Day(), minute.Month())
}

// CheckScheduleIdempotencyKey creates a schedule repeatedly under one idempotency key, and calls meanwhile
// after the first time. There must be exactly one schedule, which a different body then replaces.
func (j JobClient) CheckScheduleIdempotencyKey(job, schedule string, meanwhile func()) {
	j.T.Helper()
	keyed := JSONHeader.Clone()
	keyed.Set("Idempotency-Key", "nightly")
	put := func(body string) (id string) {
		j.T.Helper()
		j.Cluster.Eventually(30*time.Second, "a schedule is created", func() error {
			status, respBody, err := j.Cluster.Do(0, http.MethodPost, "/job-schedules/"+job, keyed, []byte(body))
			id = string(respBody)
			return CheckStatus(status, http.StatusCreated, respBody, err)
		})
		return id
	}
	existing := 0
	listNew := func() (all []struct {
		Args []string
		ID   string `json:"Id"`
	},
	) {
		j.T.Helper()
		j.Do(http.MethodGet, "/job-schedules/"+job, "", &all)
		return all[min(existing, len(all)):]
	}
	existing = len(listNew())
	first := put(schedule)
	meanwhile()
	for range 2 {
		if again := put(schedule); again != first {
			j.T.Errorf("created as %s, and again as %s", first, again)
		}
	}
	if all := listNew(); len(all) != 1 || !strings.Contains(first, all[0].ID) {
		j.T.Errorf("created as %s, found %+v", first, all)
	}
	if other := put(strings.Replace(schedule, "}", `,"Args":["new"]}`, 1)); other == first {
		j.T.Errorf("another schedule has the id %s, too", other)
	}
	if all := listNew(); len(all) != 1 || !slices.Equal(all[0].Args, []string{"new"}) {
		j.T.Errorf("after replacing the schedule, found %+v", all)
	}
}
