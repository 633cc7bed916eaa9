package integration

import (
	"context"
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

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// runBook is a file into which the processes of runs write that they begin and end.
type runBook string

func newRunBook(t *testing.T) runBook { return runBook(filepath.Join(t.TempDir(), "book")) }

// job is one that writes its first argument into the book, and ends with its second one as exit code. Its annotations can be more.
func (b runBook) job(parallel int, more ...string) string {
	return fmt.Sprintf(`jobs:
  write:
    command: [sh, -c, 'echo "+ $1" >> %s; sleep 0.05; echo "- $1" >> %[1]s; exit $2', sh]
    backoffLimit: 0
    annotations: {SlimFaas/Job: "true", SlimFaas/NumberParallelJob: "%d"%s}
`, b, parallel, strings.Join(append([]string{""}, more...), ", "))
}

// read says how often each run has begun, and how many there were at the same time at most.
func (b runBook) read(t *testing.T) (begun map[string]int, most int) {
	t.Helper()
	text, err := os.ReadFile(string(b))
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	begun = map[string]int{}
	now := 0
	for line := range strings.Lines(string(text)) {
		if sign, run, _ := strings.Cut(strings.TrimSpace(line), " "); sign == "+" {
			begun[run]++
			now++
			most = max(most, now)
		} else {
			now--
		}
	}
	return begun, most
}

// Leaders of the scalers and of the queue are killed while runs are accepted and carried out: each run is carried out once, never more of
// them at the same time than the job allows, and each says how it ended, also to the function that the job names. No process of a run is killed, so none may begin twice.
func TestChaosJobsOutliveTheirLeaders(t *testing.T) {
	inCompany(t)
	n := newNemesis(t)
	const parallel = 5
	runs, kills := n.runs(60, 5000), n.runs(4, 100)
	book := newRunBook(t)
	rec, told := newRecords(t), fn{name: "told", annotations: map[string]string{"NumberParallelRequest": "20"}}
	c := cluster.Start(t, cluster.Options{Scalers: 2, Functions: rec.yaml(told), Extra: book.job(parallel, "SlimFaas/JobCallbackFunction: told/ended")})
	j := jobRunner{t, c}
	killed := 0
	harm := func() {
		killed++
		if killed%2 == 1 {
			c.Kill(c.ScalerLeader(0))
		} else {
			c.Kill(c.QueueLeader(0))
		}
	}
	ids := make([]string, runs)
	for i := range ids {
		c.Eventually(30*time.Second, "a run is accepted", func() error {
			header := http.Header{"Content-Type": {"application/json"}, "Idempotency-Key": {strconv.Itoa(i)}}
			status, answer, err := c.Do(0, http.MethodPost, "/job/write", header, fmt.Appendf(nil, `{"Args":["%d","%d"]}`, i, i%2))
			var accepted struct {
				ID string `json:"Id"`
			}
			if err != nil || status != http.StatusAccepted || json.Unmarshal(answer, &accepted) != nil {
				return fmt.Errorf("%d %s %w", status, answer, err)
			}
			ids[i] = accepted.ID
			return nil
		})
		if killed < (i+1)*(kills/2)/runs {
			harm()
		}
	}
	for i, id := range ids {
		want := []string{"Succeeded", "Failed"}[i%2]
		if run := j.until("write", id, "Succeeded", "Failed", "Cancelled"); run.State != want || *run.ExitCode != i%2 {
			t.Errorf("run %d ended as %+v, want %s", i, run, want)
		}
		if killed < kills/2+(i+1)*(kills-kills/2)/runs {
			harm()
		}
	}
	begun, most := book.read(t)
	if len(begun) != runs || most > parallel {
		t.Errorf("%d of %d runs began, %d at the same time", len(begun), runs, most)
	}
	for run, times := range begun {
		if times != 1 {
			t.Errorf("run %s began %d times", run, times)
		}
	}
	countsOfRuns(t, c, "write", runs)
	lawOfRuns(t, c, "write")
	if calls := workedOff(c, told.name, 60*time.Second); calls.Accepted != float64(runs) || calls.Succeeded != calls.Accepted {
		t.Errorf("the function that is told of %d runs had these calls: %+v", runs, calls)
	}
	ends := map[string]string{}
	for _, l := range rec.started(t, told.name) {
		var run runStatus
		if err := json.Unmarshal([]byte(l.Body), &run); err != nil || l.Method != http.MethodPost || l.URI != "/ended" {
			t.Errorf("it was called by %s %s with %s", l.Method, l.URI, l.Body)
		}
		ends[run.ID] = run.State
	}
	for i, id := range ids {
		if want := []string{"Succeeded", "Failed"}[i%2]; ends[id] != want {
			t.Errorf("of run %d it was told %q, not %s", i, ends[id], want)
		}
	}
	t.Logf("%d runs, %d leaders killed, %d at the same time at most", runs, killed, most)
}

// lawOfRuns: accepted + fired = succeeded + failed + cancelled + queued + running, on each queue node. It returns how many were fired.
func lawOfRuns(t *testing.T, c *cluster.Cluster, job string) (fired float64) {
	t.Helper()
	for _, node := range c.Queues() {
		response, err := cluster.Client.Get(fmt.Sprintf("http://127.0.0.1:%d/metrics", c.Ports()[node]["admin"])) //nolint:noctx // it has a timeout
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(response.Body)
		response.Body.Close() //nolint:errcheck,gosec // read
		if err != nil {
			t.Fatal(err)
		}
		of := func(name string) (n float64) {
			_, rest, found := strings.Cut(string(text), "\nslimfaas_job_"+name+`{job="`+job+`"} `)
			line, _, _ := strings.Cut(rest, "\n")
			if n, err = strconv.ParseFloat(line, 64); err != nil || !found {
				t.Errorf("%s has no figure %s: %v", node, name, err)
			}
			return n
		}
		fired = of("fired_total")
		if in, out := of("accepted_total")+fired, of("succeeded_total")+of("failed_total")+of("cancelled_total")+of("queued")+of("running"); in != out || in == 0 {
			t.Errorf("%s: %v runs of %s have come, and %v are there or have ended", node, in, job, out)
		}
		if started := of("wait_seconds_count"); started == 0 {
			t.Errorf("%s counts no run that has started", node)
		}
	}
	return fired
}

// Runs with large requests wait, more than fit into one answer to the scaler: other jobs go on, and these runs begin when it is their turn.
func TestLargeRequestsHoldUpNoJob(t *testing.T) {
	inCompany(t)
	const many = 40 // 9 MiB, and an answer has at most 2
	c := cluster.Start(t, cluster.Options{Queues: 1, Functions: "  {}", Extra: `jobs:
  large:
    command: [sh, -c, 'exec sleep $SECONDS_TO_SLEEP']
    environment: {SECONDS_TO_SLEEP: "0"}
    annotations: {SlimFaas/Job: "true"}
  small:
    command: [echo, hello]
    annotations: {SlimFaas/Job: "true"}
`})
	j := jobRunner{t, c}
	j.known("large")
	first := j.start("large", `{"Environments":[{"Name":"SECONDS_TO_SLEEP","Value":"600"}]}`)
	j.until("large", first, "Running")
	parts := make([]string, 2)
	for i := range parts { // no variable may have more than 128 KiB
		parts[i] = fmt.Sprintf(`{"Name":"PART_%d","Value":%q}`, i, strings.Repeat("x", 120<<10))
	}
	var next string
	for i := range many {
		if id := j.insist("large", `{"Environments":[`+strings.Join(parts, ",")+`]}`); i == 0 {
			next = id
		}
	}
	j.until("small", j.start("small", `{}`), "Succeeded")
	if status := j.ask(http.MethodDelete, "/job/large/"+first, "", nil); status != http.StatusOK {
		t.Fatalf("deleting the first: %d", status)
	}
	j.until("large", next, "Succeeded")
}

// A run ends while no scaler is there, which come back when its time to live is over. How it ended is known all the same.
func TestARunEndsWithoutScalers(t *testing.T) {
	inCompany(t)
	wake := filepath.Join(t.TempDir(), "wake")
	c := cluster.Start(t, cluster.Options{Queues: 1, Functions: "  {}", Extra: fmt.Sprintf(`jobs:
  nap:
    command: [sh, -c, 'until [ -e %s ]; do sleep 0.1; done; echo rested; exit 3']
    backoffLimit: 0
    annotations: {SlimFaas/Job: "true"}
`, wake)})
	j := jobRunner{t, c}
	j.known("nap")
	id := j.start("nap", `{"TtlSecondsAfterFinished":1}`)
	run := j.until("nap", id, "Running")
	resume := c.Pause("scaler-0")
	if err := os.WriteFile(wake, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	c.Eventually(20*time.Second, "its process has ended", func() error {
		if len(c.Names(run.Name)) > 0 {
			return errNotYet
		}
		return nil
	})
	pace(2 * time.Second) // its time to live, and more
	resume()
	if run := j.until("nap", id, "Succeeded", "Failed", "Cancelled"); run.State != "Failed" || *run.ExitCode != 3 || *run.Output != "rested\n" {
		t.Errorf("it ended as %+v", run)
	}
}

// countsOfRuns: what was accepted of a job has ended, and all queue nodes have the same state.
func countsOfRuns(t *testing.T, c *cluster.Cluster, job string, runs int) {
	t.Helper()
	c.Agreed(30 * time.Second)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	all, err := c.Client(queueclient.Options{Name: t.Name()}).ListJobs(ctx, &wire.ListJobsRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for _, one := range all.GetJobs() {
		if one.GetJob().GetName() != job {
			continue
		}
		ended := one.GetSucceeded() + one.GetFailed() + one.GetCancelled()
		if one.GetAccepted() != uint64(runs) || ended != one.GetAccepted() || one.GetQueued() != 0 || len(one.GetBegun()) != 0 { //nolint:gosec // small
			t.Errorf("the counts of %s are %v", job, one)
		}
	}
}

// Many schedules are due in the same minute, and the leading scaler is killed or stopped over it: each starts one run. At full size this
// happens around the moment when the minute begins, for twenty minutes; small, the minute has begun before.
func TestChaosSchedulesOutliveTheirLeader(t *testing.T) {
	inCompany(t)
	n := newNemesis(t)
	const count = 100
	rounds := n.runs(2, 20)
	book := newRunBook(t)
	c := cluster.Start(t, cluster.Options{Scalers: 2, Functions: "  {}", Extra: book.job(5)})
	j := jobRunner{t, c}
	j.known("write")
	for round := range rounds {
		leader := c.ScalerLeader(0)
		deposed := func() int { return strings.Count(c.Log(leader), "no longer leading") }
		before, resume := deposed(), func() {}
		harm := func() {
			if round%2 == 0 {
				c.Kill(leader)
			} else {
				resume = c.Pause(leader)
			}
		}
		due, since := thisMinute()
		minute := time.Now().Add(10 * time.Second).Truncate(time.Minute).Add(time.Minute)
		if n.full {
			due, since = dueIn(minute.UTC()), ""
		}
		for part := range 4 {
			if part == 2 && !n.full { // it is about to start the runs of what came before
				harm()
			}
			schedules := make([]string, count/4)
			for i := range schedules {
				schedules[i] = fmt.Sprintf(`{"Schedule":%q,"Since":%q,"Args":["%d","0"]}`, due, since, round*count+part*len(schedules)+i)
			}
			if status := j.ask(http.MethodPost, "/job-schedules/write", "["+strings.Join(schedules, ",")+"]", nil); status != http.StatusCreated {
				t.Fatalf("scheduling: %d", status)
			}
		}
		if n.full {
			pace(time.Until(minute) + n.between(-2*time.Second, 500*time.Millisecond))
			harm()
		}
		c.Eventually(3*time.Minute, "all have run", func() error {
			if begun, _ := book.read(t); len(begun) < (round+1)*count {
				return fmt.Errorf("%d of %d have run", len(begun), (round+1)*count)
			}
			return nil
		})
		resume()
		if round%2 == 1 {
			c.Eventually(30*time.Second, "the old leader knows that it is none", func() error {
				if deposed() == before {
					return fmt.Errorf("%s has not said so", leader)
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
		j.ask(http.MethodGet, "/jobs/status", "", &status)
		if len(status) != 1 || len(status[0].RunningJobs) > 0 || status[0].QueueLength > 0 {
			return fmt.Errorf("the status is %+v", status)
		}
		return nil
	})
	begun, _ := book.read(t)
	for schedule, times := range begun {
		if times != 1 {
			t.Errorf("schedule %s ran %d times", schedule, times)
		}
	}
	if len(begun) != rounds*count {
		t.Errorf("%d of %d schedules ran", len(begun), rounds*count)
	}
	countsOfRuns(t, c, "write", rounds*count)
	if fired := lawOfRuns(t, c, "write"); fired != float64(rounds*count) {
		t.Errorf("%v runs were fired, not %d", fired, rounds*count)
	}
	t.Logf("%d schedules in %d minutes, each over the end of a leader", len(begun), rounds)
	j.registers("write", `{"Schedule":"0 0 1 1 *"}`, func() {
		c.Kill(c.QueueLeader(0))
		healthy(c, 30*time.Second)
	})
}
