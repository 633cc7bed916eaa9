package faults

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// listQueueSeries returns the series of its own metrics that queue-0 exports, once it leads and knows the functions.
func listQueueSeries(c *cluster.Cluster) (series []string, err error) {
	resp, err := cluster.Client.Get(fmt.Sprintf("http://127.0.0.1:%d/metrics", c.Ports()["queue-0"]["admin"]))
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	text := string(body)
	if !strings.Contains(text, "\nslimfaas_queue_leader 1") || !strings.Contains(text, `{function="shop"}`) {
		return nil, harness.ErrConditionNotMet
	}
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "slimfaas_") {
			series = append(series, line[:strings.LastIndexByte(line, ' ')])
		}
	}
	return series, nil
}

// seriesNotIn returns the series that others lacks.
func seriesNotIn(series, others []string) []string {
	return slices.DeleteFunc(slices.Clone(series), func(s string) bool { return slices.Contains(others, s) })
}

// Previews come and go, each with a function that gets a dead letter and a job that runs once. A month later, they
// have left no series. Then one returns with its old counters.
func TestRemovedFunctionsAndJobsLeaveNoSeriesAndNoAlerts(t *testing.T) {
	harness.IdleParallel(t)
	harness.RequirePrometheusTool(t, "prometheus")
	previewCount := harness.NewChaos(t).ChooseSize(10, 300)
	previews := filepath.Join(t.TempDir(), "previews.yaml")
	binaries := harness.NewQueueBinarySelector(t)
	c := cluster.New(t, cluster.Options{
		Queues:    1,
		Ports:     previewCount + 1,
		Before:    []string{previews},
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "shop"}),
		Env:       []string{"QUEUE_ORPHAN_DEAD_AFTER=1s", "QUEUE_DEAD_AGE=1s"},
		Prelude:   map[string]string{"queue": binaries.PreExecScript()},
	})
	runWith := func(count int) {
		c.Stop(syscall.SIGTERM)
		var functions, jobs []string
		for i := range count {
			functions = append(functions,
				fmt.Sprintf(`web%d: {command: [sleep, "60"], annotations: {SlimFaas/Function: "true"}}`, i))
			jobs = append(jobs, fmt.Sprintf(`seed%d: {command: ["true"], annotations: {SlimFaas/Job: "true"}}`, i))
		}
		manifest := fmt.Sprintf("functions: {%s}\njobs: {%s}\n", strings.Join(functions, ", "), strings.Join(jobs, ", "))
		harness.Must(t, os.WriteFile(previews, []byte(manifest), 0o600))
		c.Run()
	}
	runWith(0)
	var before []string
	c.Eventually(testkit.Deadline, "the queue exports its series", func() (err error) {
		before, err = listQueueSeries(c)
		return err
	})
	for _, series := range before {
		if strings.Contains(series, `{function="`) && !strings.HasSuffix(series, `{function="shop"}`) {
			t.Fatalf("a new queue exports %s, want series only for the function shop", series)
		}
	}

	runWith(previewCount)
	jobs := harness.JobClient{T: t, Cluster: c}
	jobs.WaitForJob("seed0")
	for i := range previewCount {
		header := http.Header{"Slimfaas-Delay": {"1h"}}
		status, body, err := c.Do(0, http.MethodPost, fmt.Sprintf("/async-function/web%d/", i), header, nil)
		harness.Must(t, harness.CheckStatus(status, http.StatusAccepted, body, err))
		job := fmt.Sprint("seed", i)
		jobs.WaitForRun(job, jobs.StartRun(job, "{}"), "Succeeded")
	}
	during, err := listQueueSeries(c)
	harness.Must(t, err)

	binaries.Use(cluster.WithShiftedClock(t, filepath.Join(cluster.Bin(), "queue"), harness.ClockShift), "queue-0")
	runWith(0)
	// The queue cleans up every 30 s: once to make the dead letters, and once more to delete them.
	c.Eventually(time.Minute+testkit.Deadline, "the previews' series are gone", func() error {
		after, err := listQueueSeries(c)
		if err != nil {
			return err
		}
		added := seriesNotIn(after, before)
		lost := seriesNotIn(before, after)
		if len(added) > 0 || len(lost) > 0 {
			return fmt.Errorf("queue-0 has added the series %v and lost %v, want the same as before", added, lost)
		}
		return nil
	})
	t.Logf("queue-0 has %d series before and after %d previews, and had %d with them",
		len(before), previewCount, len(during))
	p := startPrometheus(t, c)
	waitForSeries := func(query string) {
		c.Eventually(testkit.Deadline, "Prometheus has "+query, func() error { return p.checkHasData(query) })
	}
	waitForSeries(`count(count_over_time(slimfaas_build_info[1h]) > 3) == 3`)
	p.expectNoAlerts("after the removal")
	absentAt := time.Now()

	runWith(1)
	waitForSeries(`count_over_time(slimfaas_async_dead_total{function="web0"}[1h]) > 3 and slimfaas_async_dead_total == 1`)
	waitForSeries(`slimfaas_job_succeeded_total{exported_job="seed0"} == 1`)
	p.expectNoAlerts("after the return")
	// This rule looks back ten minutes. Let it look back to when the function was gone.
	lookBack := fmt.Sprintf("%ds", int(time.Since(absentAt).Seconds())+2)
	rule := strings.ReplaceAll(p.ruleQuery("SlimFaasDeadLetters"), "10m", lookBack)
	if series, err := p.query(rule); err != nil || len(series) > 0 {
		t.Errorf("%s = %v, %v; want nothing", rule, series, err)
	}
	harness.Must(t, p.checkHasData(strings.ReplaceAll(rule, "slimfaas_dead_letters > 0", "slimfaas_dead_letters")))
}
