package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// TestDotNetManifestsRun runs the unmodified local manifests of SlimFaas for .NET, with one overlay that
// replaces the commands.
func TestDotNetManifestsRun(t *testing.T) {
	harness.LimitedParallel(t)
	demoDir := os.Getenv("UPSTREAM_DEMO")
	if demoDir == "" {
		t.Skip("UPSTREAM_DEMO is not set to the directory with the manifests of SlimFaas for .NET")
	}
	rec := harness.NewRecords(t)
	workDir := t.TempDir()
	recorderOverride := func(name string) string {
		return fmt.Sprintf("  %s:\n    command: [%q]\n    workingDirectory: %q\n    environment:\n      RECORD: %q\n",
			name, harness.RecorderPath, workDir, rec.Path(name))
	}
	t.Run("demo with the development overlay", func(t *testing.T) {
		var functions strings.Builder
		for i := 1; i <= 4; i++ {
			functions.WriteString(recorderOverride(fmt.Sprintf("fibonacci%d", i)))
		}
		c := cluster.Start(t, cluster.Options{
			Before: []string{
				filepath.Join(demoDir, "slimfaas.local.yaml"), filepath.Join(demoDir, "slimfaas.local.dev.yaml"),
			},
			Functions: functions.String(),
			Extra: fmt.Sprintf("processes:\n  fibonacci-front:\n    command: [%q]\n    workingDirectory: %q\n"+
				"    environment:\n      RECORD: %q\n", harness.RecorderPath, workDir, rec.Path("front")),
			Env: []string{"FIBONACCI_API_KEY=x"},
		})
		for i := 1; i <= 4; i++ {
			status, body, err := c.Get(0, fmt.Sprintf("/function/fibonacci%d/hello", i))
			if err := harness.CheckStatus(status, 200, body, err); err != nil {
				t.Errorf("fibonacci%d: %v", i, err)
			}
		}
		testkit.Eventually(t, testkit.Deadline, "the manifest's job is listed", func() bool {
			status, body, _ := c.Get(0, "/jobs/status")
			return status == 200 && strings.Contains(string(body), `"Name":"fibonacci5"`)
		})
		harness.WaitForReadyReplicas(c, "fibonacci3", 2)
		harness.WaitForReadyReplicas(c, "fibonacci4", 2)
		status, body, err := c.Do(0, "POST", "/publish-event/fibo-public/hello", nil, []byte("{}"))
		if err := harness.CheckStatus(status, 204, body, err); err != nil {
			t.Error(err)
		}
		if n := len(rec.Requests(t, "fibonacci3")) + len(rec.Requests(t, "fibonacci4")); n != 2+4 {
			t.Errorf("%d requests on the subscribers, want a call each and the event on four replicas", n)
		}
		status, body, err = c.Get(0, "/explain/fibonacci1")
		if err := harness.CheckStatus(status, 200, body, err); err != nil {
			t.Error(err)
		}
	})
	t.Run("benchmark with a debugUrl", func(t *testing.T) {
		c := cluster.Start(t, cluster.Options{
			Before:    []string{filepath.Join(demoDir, "slimfaas.local.benchmark.yaml")},
			Functions: recorderOverride("benchmark-scale"),
			Extra: fmt.Sprintf("processes:\n  benchmark-target:\n    command: [%q]\n    workingDirectory: %q\n"+
				"    environment:\n      RECORD: %q\n      PORT: \"31080\"\n",
				harness.RecorderPath, workDir, rec.Path("benchmark-latency")),
		})
		for _, f := range []string{"benchmark-latency", "benchmark-scale"} {
			status, body, err := c.Get(0, "/function/"+f+"/x")
			if err := harness.CheckStatus(status, 200, body, err); err != nil {
				t.Errorf("GET /function/%s/x: %v", f, err)
			}
		}
	})
}
