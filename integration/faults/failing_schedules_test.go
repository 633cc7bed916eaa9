package faults

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// TestDoctorReportsStoppedSchedules breaks schedules side by side, and repairs them. A small run has only the faults
// that show at once. At full size, the others are reported after five minutes, and the slow schedules are not.
func TestDoctorReportsStoppedSchedules(t *testing.T) {
	harness.LimitedParallel(t)
	isFullSize := harness.NewChaos(t).IsFullSize
	var isRepaired atomic.Bool
	application := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/health":
		case r.Host != "shop.example.com" && r.URL.Path == "/cleanup", r.Header.Get("SlimFaas-Scheduled-At") == "":
			w.WriteHeader(http.StatusMisdirectedRequest)
		case isRepaired.Load():
		case r.URL.Path == "/busy":
			w.Header().Set("Retry-After", "600")
			w.WriteHeader(http.StatusServiceUnavailable)
		default:
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	t.Cleanup(application.Close)
	dir := t.TempDir()
	install := func(name, script string) string {
		harness.Must(t, os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script), 0o700))
		return filepath.Join(dir, name)
	}
	cron, since := harness.ScheduleDueNow()
	if isFullSize {
		cron = "* * * * *"
	}
	schedule := func(more string) string {
		return fmt.Sprintf(`[{"Schedule":%q,"Since":%q,"ConcurrencyPolicy":"Forbid"%s}]`, cron, since, more)
	}
	job := func(name, command, dependsOn string) string {
		return fmt.Sprintf("  %s:\n    command: [%q]\n    annotations: {SlimFaas/Job: \"true\", SlimFaas/DependsOn: %q, "+
			"SlimFaas/Schedules: '%s'}\n", name, command, dependsOn, schedule(`,"BackoffLimit":0`))
	}
	records := harness.NewRecords(t)
	functions := records.FunctionsYAML(harness.Function{
		Name:        "shop",
		DebugURL:    application.URL,
		Annotations: map[string]string{"Host": "shop.example.com", "Schedules": schedule(`,"Path":"/cleanup"`)},
	})
	var jobs string
	want := []string{"A schedule of shop is failing", "failed: status 400"}
	slowStart := harness.NewHold(t)
	if isFullSize {
		functions += records.FunctionsYAML(
			harness.Function{
				Name:     "busy",
				DebugURL: application.URL,
				Annotations: map[string]string{
					"Schedules": schedule(`,"Path":"/busy"`),
				},
			},
			harness.Function{Name: "paused", Annotations: map[string]string{"Schedules": schedule(`,"Path":"/"`)}},
			harness.Function{
				Name:            "slow",
				Env:             slowStart.StartEnv(),
				HealthCheckYAML: "path: /health, startupTimeoutSeconds: 3600",
			},
		) + fmt.Sprintf("  crashes:\n    command: [%q]\n    annotations: {SlimFaas/Function: \"true\", "+
			"SlimFaas/Schedules: '%s'}\n", install("server", "exit 4"), schedule(`,"Path":"/hello/x"`))
		jobs = "jobs:\n" + job("exits", install("exits", "exit 3"), "") + job("command", filepath.Join(dir, "missing"), "") +
			job("dependent", "true", "crashes") + job("patient", "true", "slow") + job("held", "true", "paused") +
			job("hung", install("hung", "exec sleep 3600"), "") +
			strings.Replace(job("long", install("long", "sleep 3600"), ""), "{", `{SlimFaas/ActiveDeadlineSeconds: "3600", `, 1)
		want = append(want, "job exits is failing", "exit status 3", "job command is failing", "missing",
			"job dependent is failing", "5m: it is waiting for the function crashes", "A schedule of crashes is failing",
			"A schedule of busy is failing", "the next is due: status 503", "job hung is failing", "ActiveDeadlineSeconds")
	}
	c := cluster.Start(t, cluster.Options{
		Queues:    1,
		Functions: functions,
		Extra:     jobs,
		Env:       []string{"EDGE_PUBLIC_ADDRESS=127.0.0.1:0"},
	})
	cli := harness.NewCLI(t, c)
	if isFullSize {
		harness.WaitForEmptyQueue(c, "paused", testkit.Deadline)
		cli.Run("pause paused", 0, "paused")
		harness.Sleep(7*time.Minute + 10*time.Second) // two times behind the hung run, and five minutes
	}
	var report string
	c.Eventually(testkit.Deadline, "doctor names each cause", func() error {
		var status int
		report, status = runSlimfaas(t, c, "doctor")
		for _, text := range want {
			if status != 1 || !strings.Contains(report, text) {
				return fmt.Errorf("exit status %d, and no %q in:\n%s", status, text, report)
			}
		}
		return nil
	})
	t.Log("\n" + report)
	for _, healthy := range []string{"of paused is", "job patient", "job held", "job long"} {
		if strings.Contains(report, healthy) {
			t.Errorf("doctor reports %q", healthy)
		}
	}
	cli.Run("ls", 0, "shop")
	if isFullSize {
		cli.Run("jobs", 0, "has not started for more than 5m")
		install("exits", "")
		install("missing", "")
		harness.Must(t, os.Remove(filepath.Join(dir, "hung")))
		install("hung", "")
		cancel := regexp.MustCompile(`jobs\s+rm\s+hung\s+[0-9a-f-]+`).FindString(report)
		cli.Run(cancel, 0, "")
		install("server", "exec "+filepath.Join(cluster.Bin(), "demo-function"))
		slowStart.Release()
	}
	isRepaired.Store(true)
	cli.Run("dead-letters redrive shop", 0, "")
	if isFullSize {
		cli.Run("calls busy --retry", 0, "")
	}
	waitForDoctor(t, c, 0)
}
