package faults

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestFailedRestartSaysWhyAndKeepsServing(t *testing.T) {
	harness.LimitedParallel(t)
	script := filepath.Join(t.TempDir(), "api")
	deploy := func(code string) { harness.Must(t, os.WriteFile(script, []byte(code), 0o600)) }
	working := "exec " + filepath.Join(cluster.Bin(), "demo-function")
	deploy(working)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: fmt.Sprintf(`  api:
    command: [sh, %q]
    annotations: {SlimFaas/Function: "true", SlimFaas/ReplicasMin: "2"}
`, script),
	})
	harness.WaitForReadyEverywhere(t, c, "api", 2)
	cli := harness.NewCLI(t, c)
	deploy("exit 3")
	cli.Run("restart api", 1, "it is still served by 1 old replica")
	cli.Run("call api", 0, "Hello")
	deploy(working)
	cli.Run("restart api", 0, "api is restarted")
	cli.Run("explain api", 0, "2 desired, 2 ready")
}

func TestDoctorNotes(t *testing.T) {
	harness.LimitedParallel(t)
	records := harness.NewRecords(t)
	group := map[string]string{"ExclusiveGroup": "gpu"}
	kept := records.FunctionsYAML(
		harness.Function{Name: "web", Annotations: map[string]string{"DependsOn": "databse"}},
		harness.Function{Name: "chat", Annotations: group}, harness.Function{Name: "draw", Annotations: group})
	c := cluster.Start(t, cluster.Options{
		Queues:    1,
		Functions: kept + records.FunctionsYAML(harness.Function{Name: "old"}),
		Extra: `jobs:
  report:
    command: ["true"]
    annotations: {SlimFaas/Job: "true", SlimFaas/DefaultVisibility: Public}
`,
	})
	async := harness.AsyncClient{T: t, Cluster: c, Records: records, Function: "old"}
	deadID := async.Submit("old", "bad", "&status=400", nil)
	async.WaitForFinalState(deadID, "Dead")
	async.Submit("old", "later", "", map[string]string{"SlimFaas-Delay": "1h"})
	c.Eventually(testkit.Deadline, "the schedule is stored", func() error {
		status, body, err := c.Do(0, http.MethodPost, "/job-schedules/report", harness.JSONHeader,
			[]byte(`{"Schedule":"0 0 1 1 *"}`))
		return harness.CheckStatus(status, http.StatusCreated, body, err)
	})
	if out, _ := runSlimfaas(t, c, "doctor"); strings.Contains(out, "no longer exists") {
		t.Errorf("nothing has been removed yet:\n%s", out)
	}
	c.Stop(syscall.SIGTERM)

	c = cluster.Start(t, cluster.Options{
		Queues:    1,
		State:     c.State,
		Functions: kept,
		Env:       []string{"EDGE_PUBLIC_ADDRESS=127.0.0.1:0"},
	})
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet,
		c.URL(0)+"/function/chat/?stream=10000&every=100", nil)
	harness.Must(t, err)
	response, err := http.DefaultClient.Do(request)
	harness.Must(t, err)
	defer response.Body.Close()
	async.Cluster = c
	async.Submit("draw", "waits", "", nil)
	const wait = "chat to finish 1 streaming response"
	c.Eventually(testkit.Deadline, "doctor passes with all notes", func() error {
		out, status := runSlimfaas(t, c, "doctor", "--json", "--ignore", "disk-filling")
		for _, want := range []string{
			"old no longer exists, but has unfinished async calls (1)", "old no longer exists, but has dead letters (1)",
			"Job report no longer exists", "web depends on databse", wait,
		} {
			if status != 0 || !strings.Contains(out, want) {
				return fmt.Errorf("want %q, got exit status %d:\n%s", want, status, out)
			}
		}
		return nil
	})
	cli := harness.NewCLI(t, c)
	cli.Run("explain draw", 0, wait)
	cli.Run("dead-letters ls", 0, deadID)
	cli.Run("calls rm old --all", 0, "1 call of old cancelled")
	cli.Run("dead-letters purge old --all", 0, "1 dead letter of old deleted")
}
