package integration

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// thisMinute is a schedule that is due in the minute that has begun, and then not for a year. With Since before that minute it is due at
// once, as if nobody had been there when the minute began.
func thisMinute() (schedule, since string) {
	minute := time.Now().UTC().Truncate(time.Minute)
	return dueIn(minute), minute.Add(-time.Minute).Format(time.RFC3339)
}

// dueIn is a schedule that is due in this minute, and then not for a year.
func dueIn(minute time.Time) string {
	return fmt.Sprintf("%d %d %d %d *", minute.Minute(), minute.Hour(), minute.Day(), minute.Month())
}

// registers puts a schedule under one key again and again, with something between the first and the second time: there
// is one.
func (j jobRunner) registers(job, schedule string, meanwhile func()) {
	j.t.Helper()
	keyed := jsonBody.Clone()
	keyed.Set("Idempotency-Key", "nightly")
	put := func(body string) (id string) {
		j.t.Helper()
		j.c.Eventually(30*time.Second, "a schedule is put", func() error {
			status, answer, err := j.c.Do(0, http.MethodPost, "/job-schedules/"+job, keyed, []byte(body))
			id = string(answer)
			return wantStatus(status, http.StatusCreated, answer, err)
		})
		return id
	}
	others := 0
	there := func() (all []struct {
		Args []string
		ID   string `json:"Id"`
	},
	) {
		j.t.Helper()
		j.ask(http.MethodGet, "/job-schedules/"+job, "", &all)
		return all[min(others, len(all)):]
	}
	others = len(there())
	first := put(schedule)
	meanwhile()
	for range 2 {
		if again := put(schedule); again != first {
			j.t.Errorf("put as %s, and again as %s", first, again)
		}
	}
	if all := there(); len(all) != 1 || !strings.Contains(first, all[0].ID) {
		j.t.Errorf("put as %s, there are %+v", first, all)
	}
	if other := put(strings.Replace(schedule, "}", `,"Args":["new"]}`, 1)); other == first {
		j.t.Errorf("another schedule has the id %s, too", other)
	}
	if all := there(); len(all) != 1 || !slices.Equal(all[0].Args, []string{"new"}) {
		j.t.Errorf("after another schedule under the key there are %+v", all)
	}
}

func TestSchedules(t *testing.T) {
	t.Parallel()
	due, since := thisMinute()
	c := cluster.Start(t, cluster.Options{Queues: 1, Functions: "  {}", Extra: fmt.Sprintf(`jobs:
  hello:
    command: [sh, -c, 'echo "hello $*"', sh]
    backoffLimit: 3
    annotations: {SlimFaas/Job: "true", SlimFaas/DefaultVisibility: Public}
  private:
    command: ["true"]
    annotations: {SlimFaas/Job: "true"}
  nightly:
    command: [sh, -c, 'echo "hello $*"', sh]
    annotations:
      SlimFaas/Job: "true"
      SlimFaas/Schedules: '[{"Schedule":%q,"Since":%q,"Args":["from the manifest"]},{"Schedule":"0 3 * * *","TimeZone":"Europe/Paris"}]'
`, due, since)})
	j := jobRunner{t, c}
	type listed struct {
		ID string `json:"Id"`
	}
	started := func(job string) (id string) {
		c.Eventually(30*time.Second, "a schedule has started "+job, func() error {
			if status := j.ask(http.MethodGet, "/job/"+job, "", nil); status != http.StatusOK {
				return fmt.Errorf("it is %d", status) // the jobs are not known yet
			}
			var runs []listed
			j.ask(http.MethodGet, "/job/"+job, "", &runs)
			if len(runs) != 1 {
				return fmt.Errorf("there are %+v", runs)
			}
			id = runs[0].ID
			return nil
		})
		return id
	}
	if run := j.until("nightly", started("nightly"), "Succeeded"); run.Output == nil || *run.Output != "hello from the manifest\n" {
		t.Errorf("the schedule of the manifest ran as %+v", run)
	}

	// What is listed can be posted back.
	post := func(path, body string, want int) (answer []byte) {
		t.Helper()
		status, answer, err := c.Do(0, http.MethodPost, path, jsonBody, []byte(body))
		if err != nil || status != want {
			t.Errorf("POST %s %.200s: %d %s %v, want %d", path, body, status, answer, err, want)
		}
		return answer
	}
	post("/job-schedules/hello", fmt.Sprintf(`{"Schedule":%q,"Since":%q,"Args":["at once"]}`, due, since), http.StatusCreated)
	if run := j.until("hello", started("hello"), "Succeeded"); run.Output == nil || *run.Output != "hello at once\n" {
		t.Errorf("the schedule of a caller ran as %+v", run)
	}
	post("/job-schedules/hello", `{"Schedule":"0 8 * * 1-5","TimeZone":"Europe/Paris","ConcurrencyPolicy":"Forbid","StartingDeadlineSeconds":60,"Environments":[{"Name":"A","Value":"b"}]}`, http.StatusCreated)
	_, first, _ := c.Get(0, "/job-schedules/hello")
	if want := fmt.Sprintf(`"Schedule":%q,"Args":["at once"],"Image":"","BackoffLimit":3,"TtlSecondsAfterFinished":60,"RestartPolicy":"Never","DependsOn":[]}`, due); !strings.Contains(string(first), want) {
		t.Errorf("listed are %s, want %s in it", first, want)
	}
	var ids []listed
	if err := json.Unmarshal(first, &ids); err != nil || len(ids) != 2 {
		t.Fatalf("listed are %s: %v", first, err)
	}
	for _, one := range ids {
		if status := j.ask(http.MethodDelete, "/job-schedules/hello/"+one.ID, "", nil); status != http.StatusNoContent || j.ask(http.MethodDelete, "/job-schedules/hello/"+one.ID, "", nil) != http.StatusNotFound {
			t.Errorf("deleting a schedule: %d", status)
		}
	}
	var again []json.RawMessage
	if err := json.Unmarshal(post("/job-schedules/hello", string(first), http.StatusCreated), &again); err != nil || len(again) != 2 {
		t.Errorf("posted back: %s, %v", again, err)
	}
	_, second, _ := c.Get(0, "/job-schedules/hello")
	withoutIDs := func(list []byte) string {
		parts := strings.Split(string(list), `"Id":"`)
		for i := range parts[1:] {
			_, parts[i+1], _ = strings.Cut(parts[i+1], `",`)
		}
		return strings.Join(parts, "")
	}
	if withoutIDs(first) != withoutIDs(second) || string(first) == string(second) {
		t.Errorf("first %s, posted back %s", first, second)
	}

	for _, bad := range []struct {
		path, body string
		want       int
		says       string
	}{
		{"/job-schedules/x", `{"Schedule":"* * * * *"}`, 400, "3 to 30"},
		{"/job-schedules/unknown", `{"Schedule":"* * * * *"}`, 404, "there is no job unknown"},
		{"/job-schedules/hello", ``, 400, "JSON"},
		{"/job-schedules/hello", `null`, 400, "null"},
		{"/job-schedules/hello", `[]`, 400, "0 schedules"},
		{"/job-schedules/hello", `{}`, 400, "Schedule"},
		{"/job-schedules/hello", `{"Schedule":5}`, 400, "Schedule"},
		{"/job-schedules/hello", `{"Schedule":"*/0 * * * *"}`, 400, "Schedule: minute"},
		{"/job-schedules/hello", `{"Schedule":"0 0 31 2 *"}`, 400, "never due"},
		{"/job-schedules/hello", `{"Schedule":"* * * * *","TimeZone":"X/Y"}`, 400, `"message":"The timezone 'X/Y' is not a valid IANA timezone."`},
		{"/job-schedules/hello", `{"Schedule":"* * * * *","ConcurrencyPolicy":"Maybe"}`, 400, "ConcurrencyPolicy"},
		{"/job-schedules/hello", `{"Schedule":"* * * * *","Image":"somebody/else"}`, 400, "Image"},
		{"/job-schedules/hello", `[{"Schedule":"* * * * *"},{"Schedule":"* * * * *","Since":"soon"}]`, 400, "schedule 1 of the list: Since"},
		{"/job-schedules/hello", `{"Schedule":"* * * * *","Args":["` + strings.Repeat("x", 10_000) + `"]}`, 400, "the limit is 8192"},
	} {
		if answer := post(bad.path, bad.body, bad.want); !strings.Contains(string(answer), bad.says) {
			t.Errorf("POST %s %.60s: %s, want %q in it", bad.path, bad.body, answer, bad.says)
		}
	}
	if _, after, _ := c.Get(0, "/job-schedules/hello"); string(after) != string(second) {
		t.Errorf("before bad requests %s\nafter them %s", second, after)
	}
	if status, answer, err := c.Do(0, http.MethodPost, "/job-schedules/hello", nil, []byte(`{"Schedule":"* * * * *"}`)); status != http.StatusUnsupportedMediaType {
		t.Errorf("without a content type: %d %s %v", status, answer, err)
	}

	// To a caller from outside (here a page of another site) a private job does not exist, and of a public one only what such callers have put.
	page := http.Header{"Content-Type": {"application/json"}, "Sec-Fetch-Site": {"cross-site"}}
	for _, request := range []struct {
		method, path, body string
		want               int
		says               string
	}{
		{"GET", "/job-schedules/private", "", 404, ""},
		{"POST", "/job-schedules/private", `{"Schedule":"* * * * *"}`, 404, "there is no job private"},
		{"GET", "/job-schedules/hello", "", 200, "[]"},
		{"POST", "/job-schedules/hello", `{"Schedule":"0 0 1 1 *","Environments":[{"Name":"LD_PRELOAD","Value":"x"}]}`, 400, "Environments[0].Name"},
		{"POST", "/job-schedules/hello", `{"Schedule":"0 0 1 1 *"}`, 201, `{"Id":"`},
		{"GET", "/job-schedules/hello", "", 200, `"Schedule":"0 0 1 1 *"`},
	} {
		if status, answer, err := c.Do(0, request.method, request.path, page, []byte(request.body)); err != nil || status != request.want || !strings.Contains(string(answer), request.says) {
			t.Errorf("from outside, %s %s %s: %d %s %v, want %d with %q", request.method, request.path, request.body, status, answer, err, request.want, request.says)
		}
	}
	// An application registers its schedule whenever it starts, and the queue's node starts anew meanwhile.
	j.registers("private", `{"Schedule":"0 3 * * *"}`, func() {
		c.Signal("queue-0", syscall.SIGTERM)
		healthy(c, 30*time.Second)
	})

	type jobStatus struct {
		Name      string
		Schedules []struct {
			ID, Schedule           string
			TimeZone               *string
			NextExecutionTimestamp int64
		}
	}
	var status []jobStatus
	j.ask(http.MethodGet, "/jobs/status", "", &status)
	nightly := slices.IndexFunc(status, func(one jobStatus) bool { return one.Name == "nightly" })
	if nightly < 0 || len(status[nightly].Schedules) != 2 {
		t.Fatalf("the status is %+v", status)
	}
	if one := status[nightly].Schedules[1]; len(one.ID) != 8 || *one.TimeZone != "Europe/Paris" || one.NextExecutionTimestamp < time.Now().Unix() {
		t.Errorf("the status of a schedule is %+v", one)
	}
}
