//go:build compose

package allinone

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// checkIdleCPU measures a container whose only function has just scaled to zero. The short default window
// includes follow-up work from that change, so its limit catches only gross regressions. With SLIMFAAS_FULL=1
// it uses 20 sleeping functions, waits for the work to finish and measures for a minute.
func checkIdleCPU(t *testing.T, name string) {
	window, maxPercent := 6*time.Second, 5.0
	if os.Getenv("SLIMFAAS_FULL") != "" {
		window = time.Minute
		maxPercent = 2
		addSleepingFunctions(t, 19)
		notify.Sleep(t.Context(), 20*time.Second)
	}
	cpuBefore, startedAt := containerCPUTime(t, name)
	notify.Sleep(t.Context(), window)
	cpuAfter, endedAt := containerCPUTime(t, name)
	percent := 100 * float64(cpuAfter-cpuBefore) / float64(endedAt.Sub(startedAt))
	t.Logf("figure idle container: %.2f %% of a core in %v", percent, window)
	t.Logf("figure idle container: memory %s", docker(t, "stats", "--no-stream", "--format", "{{.MemUsage}}", name))
	t.Logf("figure idle container: PSS %d MiB", containerPSS(t, name)>>20)
	if percent > maxPercent {
		t.Errorf("the idle container uses %.2f %% of a core, want at most %v %%", percent, maxPercent)
	}
}

// containerPSS adds up the proportional set size of a container's processes, in bytes.
func containerPSS(t *testing.T, name string) (total int) {
	t.Helper()
	for _, pid := range strings.Fields(docker(t, "top", name, "-o", "pid"))[1:] {
		rollup, _ := os.ReadFile("/proc/" + pid + "/smaps_rollup") // a health check may have ended
		_, rest, _ := strings.Cut(string(rollup), "\nPss:")
		var kilobytes int
		_, _ = fmt.Sscan(rest, &kilobytes)
		total += kilobytes << 10
	}
	return total
}

// addSleepingFunctions starts count functions and waits until they have scaled to zero.
func addSleepingFunctions(t *testing.T, count int) {
	t.Helper()
	for i := range count {
		startContainer(t, fmt.Sprint("sleeper-", i), "--label", "SlimFaas/Function=true",
			"--label", "SlimFaas/TimeoutSecondBeforeSetReplicasMin=3", demoImage)
	}
	eventually(t, "all functions sleep", func() error {
		if runningNames := docker(t, "ps", "--filter", "label=SlimFaas/Function", "--format",
			"{{.Names}}"); runningNames != "" {
			return fmt.Errorf("these run: %s", runningNames)
		}
		return nil
	})
}

// containerCPUTime returns the container's total CPU time, health checks included, and when it was sampled.
func containerCPUTime(t *testing.T, name string) (cpuTime time.Duration, sampledAt time.Time) {
	t.Helper()
	var stats struct {
		Read time.Time `json:"read"`
		CPU  struct {
			Usage struct {
				Total time.Duration `json:"total_usage"`
			} `json:"cpu_usage"`
		} `json:"cpu_stats"`
	}
	body := runCommand(t, "", "curl", "-sSf", "--unix-socket", engineSocket(),
		"http://engine/containers/"+name+"/stats?stream=false&one-shot=true")
	if err := json.Unmarshal([]byte(body), &stats); err != nil || stats.CPU.Usage.Total == 0 {
		t.Fatalf("the engine reported no CPU time: %s, %v", body, err)
	}
	return stats.CPU.Usage.Total, stats.Read
}
