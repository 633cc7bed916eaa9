package faults

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// The scaler and queue leaders are killed while runs are submitted and executed. Each run must execute once, within the
// job's concurrency limit, and its result must be reported by the API and to the job's callback function. The runs' own
// processes are not killed, so no run may start twice. At full size there are 100 kills and 5,000 runs.
func TestChaosJobsSurviveLeaderKills(t *testing.T) {
	harness.LimitedParallel(t)
	chaos := harness.NewChaos(t)
	const maxParallelRuns = 5
	runCount, totalKills := chaos.ChooseSize(60, 5000), chaos.ChooseSize(4, 100)
	runLog := harness.NewRunLog(t)
	rec := harness.NewRecords(t)
	callback := harness.Function{Name: "told", Annotations: map[string]string{"NumberParallelRequest": "20"}}
	c := cluster.Start(t, cluster.Options{
		Scalers:   2,
		Functions: rec.FunctionsYAML(callback),
		Extra:     runLog.JobYAML(maxParallelRuns, "SlimFaas/JobCallbackFunction: told/ended"),
	})
	jobs := harness.JobClient{T: t, Cluster: c}
	killsSoFar := 0
	injectFault := func() {
		killsSoFar++
		if killsSoFar%2 == 1 {
			c.Kill(c.ScalerLeader(0))
		} else {
			c.Kill(c.QueueLeader(0))
		}
	}
	ids := make([]string, runCount)
	for i := range ids {
		c.Eventually(30*time.Second, "a run is accepted", func() error {
			header := http.Header{"Content-Type": {"application/json"}, "Idempotency-Key": {strconv.Itoa(i)}}
			status, respBody, err := c.Do(0, http.MethodPost, "/job/write", header,
				fmt.Appendf(nil, `{"Args":["%d","%d"]}`, i, i%2))
			var accepted struct {
				ID string `json:"Id"`
			}
			if err != nil || status != http.StatusAccepted || json.Unmarshal(respBody, &accepted) != nil {
				return fmt.Errorf("%d %s %w", status, respBody, err)
			}
			ids[i] = accepted.ID
			return nil
		})
		if killsSoFar < (i+1)*(totalKills/2)/runCount {
			injectFault()
		}
	}
	for i, id := range ids {
		want := []string{"Succeeded", "Failed"}[i%2]
		if run := jobs.WaitForRun("write", id, "Succeeded", "Failed", "Cancelled"); run.State != want ||
			*run.ExitCode != i%2 {
			t.Errorf("run %d ended as %+v, want %s", i, run, want)
		}
		if killsSoFar < totalKills/2+(i+1)*(totalKills-totalKills/2)/runCount {
			injectFault()
		}
	}
	starts, maxConcurrent := runLog.Read(t)
	if len(starts) != runCount || maxConcurrent > maxParallelRuns {
		t.Errorf("%d of %d runs started, up to %d concurrently", len(starts), runCount, maxConcurrent)
	}
	for run, startCount := range starts {
		if startCount != 1 {
			t.Errorf("run %s started %d times", run, startCount)
		}
	}
	harness.CheckAllRunsFinished(t, c, "write", runCount)
	checkRunConservation(t, c, "write")
	if calls := harness.WaitForEmptyQueue(c, callback.Name, 60*time.Second); calls.Accepted != float64(runCount) ||
		calls.Succeeded != calls.Accepted {
		t.Errorf("the callback function of %d runs had these calls: %+v", runCount, calls)
	}
	reportedStateByID := map[string]string{}
	for _, r := range rec.Requests(t, callback.Name) {
		var run harness.RunStatus
		if err := json.Unmarshal([]byte(r.Body), &run); err != nil || r.Method != http.MethodPost || r.URI != "/ended" {
			t.Errorf("it was called by %s %s with %s", r.Method, r.URI, r.Body)
		}
		reportedStateByID[run.ID] = run.State
	}
	for i, id := range ids {
		if want := []string{"Succeeded", "Failed"}[i%2]; reportedStateByID[id] != want {
			t.Errorf("the callback for run %d reported %q, want %s", i, reportedStateByID[id], want)
		}
	}
	t.Logf("%d runs, %d leaders killed, %d at the same time at most", runCount, killsSoFar, maxConcurrent)
}

// checkRunConservation checks on each queue node that no run is unaccounted for: the runs that were submitted
// or started by a schedule have all finished or are queued or running. It returns the number of runs that
// schedules started.
func checkRunConservation(t *testing.T, c *cluster.Cluster, job string) (scheduledRuns float64) {
	t.Helper()
	for _, node := range c.Queues() {
		response, err := cluster.Client.Get(fmt.Sprintf("http://127.0.0.1:%d/metrics", c.Ports()[node]["admin"]))
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(response.Body)
		response.Body.Close()
		if err != nil {
			t.Fatal(err)
		}
		metric := func(name string) (n float64) {
			_, rest, found := strings.Cut(string(text), "\nslimfaas_job_"+name+`{job="`+job+`"} `)
			line, _, _ := strings.Cut(rest, "\n")
			n, err = strconv.ParseFloat(line, 64)
			if err != nil || !found {
				t.Errorf("%s has no metric %s: %v", node, name, err)
			}
			return n
		}
		scheduledRuns = metric("fired_total")
		if runsAdded, runsAccountedFor := metric("accepted_total")+scheduledRuns,
			metric("succeeded_total")+metric("failed_total")+
				metric("cancelled_total")+metric("queued")+metric("running"); runsAdded != runsAccountedFor || runsAdded == 0 {
			t.Errorf("%s: %v runs of %s were submitted, but %v are pending or finished", node, runsAdded, job, runsAccountedFor)
		}
		if started := metric("wait_seconds_count"); started == 0 {
			t.Errorf("%s counts no run that has started", node)
		}
	}
	return scheduledRuns
}

// More large run requests are waiting than fit into one response to the scaler. Other jobs must continue, and
// the large runs must start when it is their turn.
func TestLargeJobRequestsDoNotBlockOtherJobs(t *testing.T) {
	harness.LimitedParallel(t)
	const backlog = 40 // 9 MiB in total; a response holds at most 2 MiB
	c := cluster.Start(t, cluster.Options{
		Queues:    1,
		Functions: "  {}",
		Extra: `jobs:
  large:
    command: [sh, -c, 'exec sleep $SECONDS_TO_SLEEP']
    environment: {SECONDS_TO_SLEEP: "0"}
    annotations: {SlimFaas/Job: "true"}
  small:
    command: [echo, hello]
    annotations: {SlimFaas/Job: "true"}
`,
	})
	jobs := harness.JobClient{T: t, Cluster: c}
	jobs.WaitForJob("large")
	blockingRunID := jobs.StartRun("large", `{"Environments":[{"Name":"SECONDS_TO_SLEEP","Value":"600"}]}`)
	jobs.WaitForRun("large", blockingRunID, "Running")
	parts := make([]string, 2)
	for i := range parts { // an environment variable is limited to 128 KiB
		parts[i] = fmt.Sprintf(`{"Name":"PART_%d","Value":%q}`, i, strings.Repeat("x", 120<<10))
	}
	var nextRunID string
	for i := range backlog {
		if id := jobs.StartRunWithRetry("large", `{"Environments":[`+strings.Join(parts, ",")+`]}`); i == 0 {
			nextRunID = id
		}
	}
	jobs.WaitForRun("small", jobs.StartRun("small", `{}`), "Succeeded")
	if status := jobs.Do(http.MethodDelete, "/job/large/"+blockingRunID, "", nil); status != http.StatusOK {
		t.Fatalf("deleting the first: %d", status)
	}
	jobs.WaitForRun("large", nextRunID, "Succeeded")
}

// A run finishes while the scaler is paused, and the scaler resumes only after the run's TTL has expired. The
// run's result must still be reported.
func TestRunResultSurvivesScalerOutage(t *testing.T) {
	harness.LimitedParallel(t)
	releaseFile := filepath.Join(t.TempDir(), "wake")
	c := cluster.Start(t, cluster.Options{
		Queues:    1,
		Functions: "  {}",
		Extra: fmt.Sprintf(`jobs:
  nap:
    command: [sh, -c, 'until [ -e %s ]; do sleep 0.1; done; echo rested; exit 3']
    backoffLimit: 0
    annotations: {SlimFaas/Job: "true"}
`, releaseFile),
	})
	jobs := harness.JobClient{T: t, Cluster: c}
	jobs.WaitForJob("nap")
	id := jobs.StartRun("nap", `{"TtlSecondsAfterFinished":1}`)
	run := jobs.WaitForRun("nap", id, "Running")
	resume := c.Pause("scaler-0")
	if err := os.WriteFile(releaseFile, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	c.Eventually(20*time.Second, "its process has exited", func() error {
		if len(c.Names(run.Name)) > 0 {
			return harness.ErrConditionNotMet
		}
		return nil
	})
	harness.Sleep(2 * time.Second) // longer than the run's TTL
	resume()
	if run := jobs.WaitForRun("nap", id, "Succeeded", "Failed", "Cancelled"); run.State != "Failed" ||
		*run.ExitCode != 3 || *run.Output != "rested\n" {
		t.Errorf("the run finished as %+v", run)
	}
}

// Many schedules are due in the same minute while the leading scaler is killed or paused. Each schedule must start
// exactly one run. At full size there are 100 schedules, and the fault happens around the start of each of twenty
// minutes. In a small run the minute has already begun.
func TestChaosSchedulesSurviveLeaderLoss(t *testing.T) {
	harness.LimitedParallel(t)
	chaos := harness.NewChaos(t)
	const schedulesPerRound = 100
	rounds := chaos.ChooseSize(2, 20)
	runLog := harness.NewRunLog(t)
	c := cluster.Start(t, cluster.Options{Scalers: 2, Functions: "  {}", Extra: runLog.JobYAML(5)})
	jobs := harness.JobClient{T: t, Cluster: c}
	jobs.WaitForJob("write")
	for round := range rounds {
		leader := c.ScalerLeader(0)
		countStepDowns := func() int { return strings.Count(c.Log(leader), "no longer leading") }
		stepDownsBefore, resume := countStepDowns(), func() {}
		injectFault := func() {
			if round%2 == 0 {
				c.Kill(leader)
			} else {
				resume = c.Pause(leader)
			}
		}
		cron, activeSince := harness.ScheduleDueNow()
		minute := time.Now().Add(10 * time.Second).Truncate(time.Minute).Add(time.Minute)
		if chaos.IsFullSize {
			cron, activeSince = harness.CronForMinute(minute.UTC()), ""
		}
		for part := range 4 {
			if part == 2 && !chaos.IsFullSize { // the leader is about to start the runs scheduled so far
				injectFault()
			}
			schedules := make([]string, schedulesPerRound/4)
			for i := range schedules {
				schedules[i] = fmt.Sprintf(`{"Schedule":%q,"Since":%q,"Args":["%d","0"]}`, cron, activeSince,
					round*schedulesPerRound+part*len(schedules)+i)
			}
			if status := jobs.Do(http.MethodPost, "/job-schedules/write", "["+strings.Join(schedules, ",")+"]",
				nil); status != http.StatusCreated {
				t.Fatalf("POST /job-schedules/write = %d, want 201", status)
			}
		}
		if chaos.IsFullSize {
			harness.Sleep(time.Until(minute) + chaos.RandomDuration(-2*time.Second, 500*time.Millisecond))
			injectFault()
		}
		c.Eventually(3*time.Minute, "all have run", func() error {
			if starts, _ := runLog.Read(t); len(starts) < (round+1)*schedulesPerRound {
				return fmt.Errorf("%d of %d have run", len(starts), (round+1)*schedulesPerRound)
			}
			return nil
		})
		resume()
		if round%2 == 1 {
			c.Eventually(30*time.Second, "the old leader has stepped down", func() error {
				if countStepDowns() == stepDownsBefore {
					return fmt.Errorf("%s has not logged it", leader)
				}
				return nil
			})
		}
	}
	c.Eventually(30*time.Second, "nothing runs or waits", func() error {
		var status []struct {
			RunningJobs []any
			QueueLength int
		}
		jobs.Do(http.MethodGet, "/jobs/status", "", &status)
		if len(status) != 1 || len(status[0].RunningJobs) > 0 || status[0].QueueLength > 0 {
			return fmt.Errorf("the status is %+v", status)
		}
		return nil
	})
	starts, _ := runLog.Read(t)
	for schedule, startCount := range starts {
		if startCount != 1 {
			t.Errorf("schedule %s ran %d times", schedule, startCount)
		}
	}
	if len(starts) != rounds*schedulesPerRound {
		t.Errorf("%d of %d schedules ran", len(starts), rounds*schedulesPerRound)
	}
	harness.CheckAllRunsFinished(t, c, "write", rounds*schedulesPerRound)
	if scheduledRuns := checkRunConservation(t, c, "write"); scheduledRuns != float64(rounds*schedulesPerRound) {
		t.Errorf("%v runs were fired, not %d", scheduledRuns, rounds*schedulesPerRound)
	}
	t.Logf("%d schedules in %d minutes, each with a leader failure", len(starts), rounds)
	jobs.CheckScheduleIdempotencyKey("write", `{"Schedule":"0 0 1 1 *"}`, func() {
		c.Kill(c.QueueLeader(0))
		harness.WaitForHealthyQueue(c, 30*time.Second)
	})
}
