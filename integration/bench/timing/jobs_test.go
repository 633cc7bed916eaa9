//go:build timing

package timing

import (
	"bufio"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
	"uuid"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/figures"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// TestTimingJobStart measures the time from a run's 202 to its first output when a concurrency slot is free.
// The baseline, measured alternately, is the unavoidable work: one request that is replicated to a majority,
// plus one start of the same program.
func TestTimingJobStart(t *testing.T) {
	const rounds = 40
	fifoPath := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(fifoPath, 0o600); err != nil {
		t.Fatal(err)
	}
	fifo, err := os.OpenFile(fifoPath, os.O_RDWR, 0) // open both ends, so that reads never see EOF
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = fifo.Close() })
	lines := bufio.NewReader(fifo)
	readLine := func() {
		t.Helper()
		if err := fifo.SetReadDeadline(time.Now().Add(30 * time.Second)); err != nil {
			t.Fatal(err)
		}
		if _, err := lines.ReadString('\n'); err != nil {
			t.Fatal(err)
		}
	}
	script := "echo here > " + fifoPath
	c := cluster.Start(t, cluster.Options{
		Scalers:   2,
		Functions: "  {}",
		Extra: fmt.Sprintf(`jobs:
  write:
    command: [sh, -c, %q]
    annotations: {SlimFaas/Job: "true"}
`, script),
	})
	jobs := harness.JobClient{T: t, Cluster: c}
	jobs.WaitForJob("write")
	var acceptLatencies, directStartLatencies, runStartLatencies []time.Duration
	for range rounds {
		startedAt := time.Now()
		id := jobs.StartRun("write", `{}`)
		acceptLatencies = append(acceptLatencies, time.Since(startedAt))
		startedAt = time.Now()
		readLine()
		runStartLatencies = append(runStartLatencies, time.Since(startedAt))
		jobs.WaitForRun("write", id, "Succeeded")

		startedAt = time.Now()
		command := exec.CommandContext(t.Context(), "sh", "-c", script)
		if err := command.Start(); err != nil {
			t.Fatal(err)
		}
		readLine()
		directStartLatencies = append(directStartLatencies, time.Since(startedAt))
		if err := command.Wait(); err != nil {
			t.Fatal(err)
		}
	}
	runStartMedian := figures.Median(runStartLatencies)
	acceptMedian := figures.Median(acceptLatencies)
	directStartMedian := figures.Median(directStartLatencies)
	ratio := float64(runStartMedian) / float64(acceptMedian+directStartMedian)
	t.Logf("figure job_start %v after the 202; an accept takes %v, a start %v; ratio %.2f (want ≤ 3)",
		runStartMedian.Round(10*time.Microsecond), acceptMedian.Round(10*time.Microsecond),
		directStartMedian.Round(10*time.Microsecond), ratio)
	if ratio > 3 {
		t.Errorf("a run starts after %.1f times the time of an accept and a start, want ≤ 3", ratio)
	}
}

// TestTimingManyJobs measures the cost of 10,000 schedules that are not due, and of 100,000 queued runs.
func TestTimingManyJobs(t *testing.T) {
	const scheduleCount, runCount = 10_000, 100_000
	c := cluster.Start(t, cluster.Options{
		Scalers:   2,
		Functions: "  {}",
		Extra: `jobs:
  endless:
    command: [sleep, "3600"]
    annotations: {SlimFaas/Job: "true"}
`,
	})
	jobs := harness.JobClient{T: t, Cluster: c}
	jobs.WaitForJob("endless")
	idleCPUPercent := func() (percent float64) {
		pids := []int{c.PID("scaler-0"), c.PID("scaler-1")} // only the scalers check schedules that are not due
		percent = 100
		for range 3 { // take the minimum, because other work on the machine inflates CPU time
			cpuBefore, start := harness.MustCPUTime(t, pids), time.Now()
			harness.Sleep(5 * time.Second)
			percent = min(percent, 100*float64(harness.MustCPUTime(t, pids)-cpuBefore)/float64(time.Since(start)))
		}
		return percent
	}
	withoutSchedules := idleCPUPercent()
	for i := range scheduleCount / 1000 {
		list := make([]string, 1000)
		for k := range list { // due in half a year
			dueAt := time.Now().AddDate(0, 6, 0).Add(time.Duration(i*1000+k) * time.Minute).UTC()
			list[k] = fmt.Sprintf(`{"Schedule":%q,"Args":["%d"]}`, harness.CronForMinute(dueAt), k)
		}
		if status := jobs.Do(http.MethodPost, "/job-schedules/endless", "["+strings.Join(list, ",")+"]",
			nil); status != http.StatusCreated {
			t.Fatalf("POST /job-schedules/endless = %d, want 201", status)
		}
	}
	harness.Sleep(3 * time.Second) // let all programs load the schedules
	withSchedules := idleCPUPercent()
	t.Logf("figure job_schedules %d cost %.2f %% of a core (the scalers use %.2f %% without, %.2f %% with them; "+
		"want ≤ 1 more)", scheduleCount, withSchedules-withoutSchedules, withoutSchedules, withSchedules)
	if withSchedules-withoutSchedules > 1 {
		t.Errorf("%d schedules cost %.2f %% of a core, want ≤ 1", scheduleCount, withSchedules-withoutSchedules)
	}

	queues := c.Queues()
	memoryMiBBefore := make([]float64, len(queues))
	for i, name := range queues {
		memoryMiBBefore[i] = harness.ResidentMiB(t, c.PID(name))
	}
	client := c.Client(queueclient.Options{Name: t.Name()})
	start := time.Now()
	for range runCount / 1000 {
		changes := make([]*wire.JobChange, 1000)
		for i := range changes {
			id := uuid.NewV7()
			changes[i] = &wire.JobChange{
				Change: &wire.JobChange_Submit{
					Submit: &wire.JobSubmit{Id: id[:], Job: "endless", Request: []byte(`{"Args":["0"]}`)},
				},
			}
		}
		results, err := client.ChangeJobs(t.Context(), changes)
		if err != nil || slices.ContainsFunc(results, func(r *wire.OpResult) bool {
			return r.GetCode() != wire.Code_CODE_OK
		}) {
			t.Fatalf("first results of the submission = %v, %v, want CODE_OK for all", results[:min(3, len(results))], err)
		}
	}
	t.Logf("figure job_accepts %.0f a second, in requests of 1,000", runCount/time.Since(start).Seconds())
	harness.Sleep(22 * time.Second) // the nodes return their unused memory, as they did before the first reading
	for i, name := range queues {
		growthMiB := harness.ResidentMiB(t, c.PID(name)) - memoryMiBBefore[i]
		t.Logf("figure job_memory %s has %.0f MiB more with %d runs (want ≤ 70)", name, growthMiB, runCount)
		if growthMiB > 70 {
			t.Errorf("%s has %.0f MiB more with %d runs, want ≤ 70", name, growthMiB, runCount)
		}
	}
	var listLatencies []time.Duration
	for range 20 {
		start := time.Now()
		var listed []struct{ Status string }
		if status := jobs.Do(http.MethodGet, "/job/endless", "", &listed); status != http.StatusOK || len(listed) < 1000 {
			t.Fatalf("the list is %d with %d runs", status, len(listed))
		}
		listLatencies = append(listLatencies, time.Since(start))
	}
	t.Logf("figure job_list %v for the first 1,000 of %d runs (want ≤ 50ms)",
		figures.Median(listLatencies).Round(100*time.Microsecond), runCount)
	if figures.Median(listLatencies) > 50*time.Millisecond {
		t.Errorf("the list takes %v, want ≤ 50 ms", figures.Median(listLatencies))
	}
	if os.Getenv("SLIMFAAS_FULL") != "" { // reported only; there is no limit
		t.Logf("figure job_idle the scalers use %.2f %% of a core while %d runs wait", idleCPUPercent(), runCount)
	}
}
