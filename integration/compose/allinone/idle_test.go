//go:build compose

package allinone

import (
	"encoding/json"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
)

// idles measures a container whose one function has just gone to sleep. That short window includes the work which
// follows a change, so its bar only catches a cost that is clearly too high. SLIMFAAS_FULL=1 lets 20 functions sleep,
// waits until that work is over, and measures for a minute.
func idles(t *testing.T, name string) {
	window, most := 6*time.Second, 5.0
	if os.Getenv("SLIMFAAS_FULL") != "" {
		window, most = time.Minute, 2
		addSleepers(t, 19)
		notify.Pause(t.Context(), 20*time.Second)
	}
	before, began := processorTime(t, name)
	notify.Pause(t.Context(), window)
	after, ended := processorTime(t, name)
	percent := 100 * float64(after-before) / float64(ended.Sub(began))
	t.Logf("figure idle container: %.2f %% of a core in %v", percent, window)
	if percent > most {
		t.Errorf("the idle container uses %.2f %% of a core, want at most %v %%", percent, most)
	}
}

// addSleepers starts functions, and waits until they sleep.
func addSleepers(t *testing.T, count int) {
	t.Helper()
	for i := range count {
		start(t, fmt.Sprint("sleeper-", i), "--label", "SlimFaas/Function=true",
			"--label", "SlimFaas/TimeoutSecondBeforeSetReplicasMin=3", function)
	}
	eventually(t, "all functions sleep", func() error {
		if awake := docker(t, "ps", "--filter", "label=SlimFaas/Function", "--format", "{{.Names}}"); awake != "" {
			return fmt.Errorf("these run: %s", awake)
		}
		return nil
	})
}

// processorTime is what the container has used until a moment. The engine counts health checks, too.
func processorTime(t *testing.T, name string) (used time.Duration, at time.Time) {
	t.Helper()
	var stats struct {
		Read time.Time `json:"read"`
		CPU  struct {
			Usage struct {
				Total time.Duration `json:"total_usage"`
			} `json:"cpu_usage"`
		} `json:"cpu_stats"`
	}
	answer := run(t, "", "curl", "-sSf", "--unix-socket", socket(),
		"http://engine/containers/"+name+"/stats?stream=false&one-shot=true")
	if err := json.Unmarshal([]byte(answer), &stats); err != nil || stats.CPU.Usage.Total == 0 {
		t.Fatalf("the engine tells no processor time: %s, %v", answer, err)
	}
	return stats.CPU.Usage.Total, stats.Read
}
