package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func TestSchedules(t *testing.T) {
	parallelAfterSharedCluster(t)
	cron, activeSince := harness.ScheduleDueNow()
	c := cluster.Start(t, cluster.Options{
		Queues:    1,
		Functions: "  {}",
		Extra: fmt.Sprintf(`jobs:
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
`, cron, activeSince),
	})
	jobs := harness.JobClient{T: t, Cluster: c}
	type listItem struct {
		ID string `json:"Id"`
	}
	waitForScheduledRun := func(job string) (id string) {
		c.Eventually(30*time.Second, "a schedule has started "+job, func() error {
			if status := jobs.Do(http.MethodGet, "/job/"+job, "", nil); status != http.StatusOK {
				return fmt.Errorf("it is %d", status) // the jobs are not known yet
			}
			var runs []listItem
			jobs.Do(http.MethodGet, "/job/"+job, "", &runs)
			if len(runs) != 1 {
				return fmt.Errorf("found %+v", runs)
			}
			id = runs[0].ID
			return nil
		})
		return id
	}
	if run := jobs.WaitForRun("nightly", waitForScheduledRun("nightly"), "Succeeded"); run.Output == nil ||
		*run.Output != "hello from the manifest\n" {
		t.Errorf("the schedule of the manifest ran as %+v", run)
	}

	// A listed schedule can be posted back unchanged.
	post := func(path, body string, want int) (respBody []byte) {
		t.Helper()
		status, respBody, err := c.Do(0, http.MethodPost, path, harness.JSONHeader, []byte(body))
		if err != nil || status != want {
			t.Errorf("POST %s %.200s: %d %s %v, want %d", path, body, status, respBody, err, want)
		}
		return respBody
	}
	post("/job-schedules/hello", fmt.Sprintf(`{"Schedule":%q,"Since":%q,"Args":["at once"]}`, cron, activeSince),
		http.StatusCreated)
	if run := jobs.WaitForRun("hello", waitForScheduledRun("hello"), "Succeeded"); run.Output == nil ||
		*run.Output != "hello at once\n" {
		t.Errorf("the schedule of a caller ran as %+v", run)
	}
	post("/job-schedules/hello",
		`{"Schedule":"0 8 * * 1-5","TimeZone":"Europe/Paris","ConcurrencyPolicy":"Forbid","StartingDeadlineSeconds":60,"Environments":[{"Name":"A","Value":"b"}]}`, http.StatusCreated)
	_, originalList, _ := c.Get(0, "/job-schedules/hello")
	if want := fmt.Sprintf(
		`"Schedule":%q,"Args":["at once"],"Image":"","BackoffLimit":3,"TtlSecondsAfterFinished":60,"RestartPolicy":"Never","DependsOn":[]}`, cron); !strings.Contains(string(originalList), want) {
		t.Errorf("the list is %s, want %s in it", originalList, want)
	}
	var ids []listItem
	if err := json.Unmarshal(originalList, &ids); err != nil || len(ids) != 2 {
		t.Fatalf("the list is %s: %v", originalList, err)
	}
	for _, item := range ids {
		if status := jobs.Do(http.MethodDelete, "/job-schedules/hello/"+item.ID, "", nil); status != http.StatusNoContent ||
			jobs.Do(http.MethodDelete, "/job-schedules/hello/"+item.ID, "", nil) != http.StatusNotFound {
			t.Errorf("deleting a schedule: %d", status)
		}
	}
	var recreated []json.RawMessage
	if err := json.Unmarshal(post("/job-schedules/hello", string(originalList), http.StatusCreated),
		&recreated); err != nil ||
		len(recreated) != 2 {
		t.Errorf("posted back: %s, %v", recreated, err)
	}
	_, recreatedList, _ := c.Get(0, "/job-schedules/hello")
	withoutIDs := func(list []byte) string {
		parts := strings.Split(string(list), `"Id":"`)
		for i := range parts[1:] {
			_, parts[i+1], _ = strings.Cut(parts[i+1], `",`)
		}
		return strings.Join(parts, "")
	}
	if withoutIDs(originalList) != withoutIDs(recreatedList) || string(originalList) == string(recreatedList) {
		t.Errorf("first %s, posted back %s", originalList, recreatedList)
	}

	for _, tc := range []struct {
		path, body string
		want       int
		wantBody   string
	}{
		{"/job-schedules/x", `{"Schedule":"* * * * *"}`, 400, "3 to 30"},
		{"/job-schedules/unknown", `{"Schedule":"* * * * *"}`, 404, "job unknown not found"},
		{"/job-schedules/hello", ``, 400, "JSON"},
		{"/job-schedules/hello", `null`, 400, "null"},
		{"/job-schedules/hello", `[]`, 400, "0 schedules"},
		{"/job-schedules/hello", `{}`, 400, "Schedule"},
		{"/job-schedules/hello", `{"Schedule":5}`, 400, "Schedule"},
		{"/job-schedules/hello", `{"Schedule":"*/0 * * * *"}`, 400, "Schedule: minute"},
		{"/job-schedules/hello", `{"Schedule":"0 0 31 2 *"}`, 400, "never due"},
		{"/job-schedules/hello", `{"Schedule":"* * * * *","TimeZone":"X/Y"}`,
			400, `"message":"The timezone 'X/Y' is not a valid IANA timezone."`},
		{"/job-schedules/hello", `{"Schedule":"* * * * *","ConcurrencyPolicy":"Maybe"}`, 400, "ConcurrencyPolicy"},
		{"/job-schedules/hello", `{"Schedule":"* * * * *","Image":"somebody/else"}`, 400, "Image"},
		{"/job-schedules/hello", `[{"Schedule":"* * * * *"},{"Schedule":"* * * * *","Since":"soon"}]`,
			400, "schedule 1 of the list: Since"},
		{"/job-schedules/hello", `{"Schedule":"* * * * *","Args":["` + strings.Repeat("x", 10_000) + `"]}`, 400,
			"the limit is 8192"},
	} {
		if respBody := post(tc.path, tc.body, tc.want); !strings.Contains(string(respBody), tc.wantBody) {
			t.Errorf("POST %s %.60s: %s, want %q in it", tc.path, tc.body, respBody, tc.wantBody)
		}
	}
	if _, listAfterErrors, _ := c.Get(0, "/job-schedules/hello"); string(listAfterErrors) != string(recreatedList) {
		t.Errorf("before bad requests %s\nafter them %s", recreatedList, listAfterErrors)
	}
	if status, respBody, err := c.Do(0, http.MethodPost, "/job-schedules/hello", nil,
		[]byte(`{"Schedule":"* * * * *"}`)); status != http.StatusUnsupportedMediaType {
		t.Errorf("without a content type: %d %s %v", status, respBody, err)
	}

	// An external caller, here a cross-site request, cannot see a private job. Of a public job it sees only
	// the schedules that external callers created.
	crossSiteHeader := http.Header{"Content-Type": {"application/json"}, "Sec-Fetch-Site": {"cross-site"}}
	for _, request := range []struct {
		method, path, body string
		want               int
		wantBody           string
	}{
		{"GET", "/job-schedules/private", "", 404, ""},
		{"POST", "/job-schedules/private", `{"Schedule":"* * * * *"}`, 404, "job private not found"},
		{"GET", "/job-schedules/hello", "", 200, "[]"},
		{"POST", "/job-schedules/hello", `{"Schedule":"0 0 1 1 *","Environments":[{"Name":"LD_PRELOAD","Value":"x"}]}`,
			400, "Environments[0].Name"},
		{"POST", "/job-schedules/hello", `{"Schedule":"0 0 1 1 *"}`, 201, `{"Id":"`},
		{"GET", "/job-schedules/hello", "", 200, `"Schedule":"0 0 1 1 *"`},
	} {
		if status, respBody, err := c.Do(0, request.method, request.path, crossSiteHeader,
			[]byte(request.body)); err != nil ||
			status != request.want || !strings.Contains(string(respBody), request.wantBody) {
			t.Errorf("from an external address, %s %s %s: %d %s %v, want %d with %q",
				request.method, request.path, request.body, status, respBody, err, request.want, request.wantBody)
		}
	}
	// An application registers its schedule at every start, and the queue node restarts in between.
	jobs.CheckScheduleIdempotencyKey("private", `{"Schedule":"0 3 * * *"}`, func() {
		harness.RestartQueueNode(c, "queue-0")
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
	jobs.Do(http.MethodGet, "/jobs/status", "", &status)
	nightlyIndex := slices.IndexFunc(status, func(item jobStatus) bool { return item.Name == "nightly" })
	if nightlyIndex < 0 || len(status[nightlyIndex].Schedules) != 2 {
		t.Fatalf("the status is %+v", status)
	}
	if item := status[nightlyIndex].Schedules[1]; len(item.ID) != 8 || *item.TimeZone != "Europe/Paris" ||
		item.NextExecutionTimestamp < time.Now().Unix() {
		t.Errorf("the status of a schedule is %+v", item)
	}
}
