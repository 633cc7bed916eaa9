package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
)

// WakeHistogram is a histogram of how long requests waited for a replica, by phase of the cold start: "wake"
// lasts until a scaler asks for a replica, "start" until the replica has an address, and "probe" until it is
// usable. It has no function label, which would create too many series. The Server-Timing header has the
// phases of each call.
type WakeHistogram struct{ *prometheus.HistogramVec }

// NewWakeHistogram returns the histogram. Its buckets range from 1 ms, for a replica that was almost ready, to an
// hour.
func NewWakeHistogram() *WakeHistogram {
	return &WakeHistogram{prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "slimfaas_edge_wake_seconds",
		Help: "Time that requests waited for a replica, in seconds, by phase: wake (until scale-up was requested), start " +
			"(until a replica had an address), probe (until it was ready) and all (the total).",
		Buckets: []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 120, 300, 600, 1800, 3600},
	}, []string{"phase"})}
}

// Observe records a request that got its replica after a wait.
func (w *WakeHistogram) Observe(waitTimes replica.WaitTimes) {
	for phase, duration := range map[string]time.Duration{
		"wake": waitTimes.Wake, "start": waitTimes.Start, "probe": waitTimes.Probe,
		"all": waitTimes.Wake + waitTimes.Start + waitTimes.Probe,
	} {
		w.WithLabelValues(phase).Observe(duration.Seconds())
	}
}
