package faults

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// A trigger asks for 8 replicas, and then the /metrics page that it reads fails in several ways. The function
// must keep its replicas, and /explain must report why the value is unknown. When the page reports a lower
// value, the function scales down.
func TestChaosFailingMetricsSourceCausesNoScaleDown(t *testing.T) {
	harness.LimitedParallel(t)
	chaos := harness.NewChaos(t)
	const function = "metered"
	serveWorkMetric := func(work int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, "work %d\n", work) }
	}
	var handler atomic.Pointer[http.HandlerFunc]
	handler.Store(new(serveWorkMetric(40)))
	metricsServer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		(*handler.Load())(w, r)
	}))
	t.Cleanup(metricsServer.Close)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{
			Name: function,
			Annotations: map[string]string{
				"Scale": `{"ReplicaMax":16,"ScrapeIntervalMilliseconds":1000,"Sources":[{"Name":"work","Url":"` + metricsServer.URL +
					`/metrics"}],
			"Triggers":[{"Source":"work","Query":"max(work)","Threshold":5}],"Behavior":{"ScaleDown":{"StabilizationWindowSeconds":3}}}`,
			},
		}),
	})
	load := harness.NewCallerPool(c, 1, function, 200)
	load.Resize(2) // so that the function stays awake
	harness.WaitForReplicas(c, function, harness.Exactly(8))

	faultDuration := 8 * time.Second // treating unknown as zero would scale down after 5 s
	if chaos.IsFullSize {
		faultDuration = 2 * time.Minute
	}
	for _, fault := range []struct {
		name, wantReason string
		handler          http.HandlerFunc
	}{
		{"hangs", "timed out", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }},
		{"answers 500", "it responded with 500", func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "work 1", http.StatusInternalServerError)
		}},
		{"ends in the middle", "unexpected EOF", func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "8")
			fmt.Fprint(w, "work 1")
		}},
		{"is gone", "it responded with 404", http.NotFound},
	} {
		handler.Store(&fault.handler)
		c.Eventually(time.Minute, "explain reports that /metrics "+fault.name, func() error {
			explanation, err := harness.ExplainScaling(c, 0, function)
			if err == nil && !strings.Contains(explanation.Scaling.Signals[0].Unknown, fault.wantReason) {
				err = fmt.Errorf("%+v", explanation.Scaling)
			}
			return err
		})
		for faultStartedAt := time.Now(); time.Since(faultStartedAt) < faultDuration; harness.Sleep(50 * time.Millisecond) {
			if n := c.Replicas(function); n < 8 {
				t.Fatalf("/metrics %s: the function has %d replicas, and it had 8", fault.name, n)
			}
		}
	}
	handler.Store(new(serveWorkMetric(10)))
	harness.WaitForReplicas(c, function, harness.Exactly(2))
	load.StopAndCheck(t, "calls")
}
