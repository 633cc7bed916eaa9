package faults

import (
	"errors"
	"fmt"
	"regexp"
	"runtime"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func TestEventLoopServesWarmCallsUnlessDisabled(t *testing.T) {
	harness.LimitedParallel(t)
	loopCallsPattern := regexp.MustCompile(`(?m)^slimfaas_edge_event_loop_calls_total (\S+)$`)
	for setting, wantEventLoop := range map[string]bool{
		"LOG_LEVEL=info": runtime.GOOS == "linux", "EDGE_EVENT_LOOP=false": false, "EDGE_FAST_LANE=false": false,
	} {
		t.Run(setting, func(t *testing.T) {
			c := cluster.Start(t, cluster.Options{
				Queues:    1,
				Env:       []string{setting},
				Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "warm"}),
			})
			c.Eventually(20*time.Second, "the metric shows whether the event loop serves the calls", func() error {
				for range 20 {
					status, body, err := c.Get(0, "/function/warm/")
					if err := harness.CheckStatus(status, 200, body, err); err != nil {
						return err
					}
				}
				_, metrics, err := c.Get(0, "/metrics")
				if match := loopCallsPattern.FindSubmatch(metrics); match == nil || (string(match[1]) != "0") != wantEventLoop {
					return fmt.Errorf("%w: %q", errors.Join(harness.ErrConditionNotMet, err), match)
				}
				return nil
			})
		})
	}
}
