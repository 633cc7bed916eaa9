package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// TestDotNetManifestsRun runs the unmodified local manifests of SlimFaas for .NET, with one overlay that
// replaces the commands.
func TestDotNetManifestsRun(t *testing.T) {
	LimitedParallel(t)
	demo := os.Getenv("UPSTREAM_DEMO")
	if demo == "" {
		t.Skip("UPSTREAM_DEMO is not set to the directory with the manifests of SlimFaas for .NET")
	}
	rec := NewRecords(t)
	work := t.TempDir()
	replace := func(name string) string {
		return fmt.Sprintf("  %s:\n    command: [%q]\n    workingDirectory: %q\n    environment:\n      RECORD: %q\n", name, recorderPath, work, rec.path(name))
	}
	t.Run("demo with the development overlay", func(t *testing.T) {
		var functions strings.Builder
		for i := 1; i <= 4; i++ {
			functions.WriteString(replace(fmt.Sprintf("fibonacci%d", i)))
		}
		c := cluster.Start(t, cluster.Options{
			Before:    []string{filepath.Join(demo, "slimfaas.local.yaml"), filepath.Join(demo, "slimfaas.local.dev.yaml")},
			Functions: functions.String(),
			Extra:     fmt.Sprintf("processes:\n  fibonacci-front:\n    command: [%q]\n    workingDirectory: %q\n    environment:\n      RECORD: %q\n", recorderPath, work, rec.path("front")),
			Env:       []string{"FIBONACCI_API_KEY=x"},
		})
		for i := 1; i <= 4; i++ {
			status, body, err := c.Get(0, fmt.Sprintf("/function/fibonacci%d/hello", i))
			if err := checkStatus(status, 200, body, err); err != nil {
				t.Errorf("fibonacci%d: %v", i, err)
			}
		}
		if status, body, err := c.Get(0, "/jobs/status"); status != 200 || !strings.Contains(string(body), `"Name":"fibonacci5"`) {
			t.Errorf("the jobs of the manifest are %d %s %v", status, body, err)
		}
		waitForReadyReplicas(c, "fibonacci3", 2)
		waitForReadyReplicas(c, "fibonacci4", 2)
		status, body, err := c.Do(0, "POST", "/publish-event/fibo-public/hello", nil, []byte("{}"))
		if err := checkStatus(status, 204, body, err); err != nil {
			t.Error(err)
		}
		if n := len(rec.requests(t, "fibonacci3")) + len(rec.requests(t, "fibonacci4")); n != 2+4 {
			t.Errorf("%d requests on the subscribers, want a call each and the event on four replicas", n)
		}
		status, body, err = c.Get(0, "/explain/fibonacci1")
		if err := checkStatus(status, 200, body, err); err != nil {
			t.Error(err)
		}
	})
	t.Run("benchmark with a debugUrl", func(t *testing.T) {
		c := cluster.Start(t, cluster.Options{
			Before:    []string{filepath.Join(demo, "slimfaas.local.benchmark.yaml")},
			Functions: replace("benchmark-scale"),
			Extra: fmt.Sprintf("processes:\n  benchmark-target:\n    command: [%q]\n    workingDirectory: %q\n    environment:\n      RECORD: %q\n      PORT: \"31080\"\n",
				recorderPath, work, rec.path("benchmark-latency")),
		})
		for _, f := range []string{"benchmark-latency", "benchmark-scale"} {
			status, body, err := c.Get(0, "/function/"+f+"/x")
			if err := checkStatus(status, 200, body, err); err != nil {
				t.Errorf("%s: %v", f, err)
			}
		}
	})
}
