package counters_test

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
)

func TestLatencyOfStreams(t *testing.T) {
	t.Parallel()
	receivedAt := time.Now()
	headerAt := receivedAt.Add(time.Second)
	for name, test := range map[string]struct {
		stream         counters.Stream
		duration, want time.Duration
	}{
		"a download":          {counters.Stream{}, time.Minute, time.Minute},
		"a slow chunked page": {counters.Stream{StartedAt: headerAt}, 5 * time.Second, 5 * time.Second},
		"a gRPC watch":        {counters.Stream{StartedAt: headerAt}, time.Minute, time.Second},
		"a WebSocket":         {counters.Stream{StartedAt: headerAt, IsStanding: true}, 5 * time.Second, time.Second},
	} {
		if got, _ := test.stream.Latency(receivedAt, test.duration); got != test.want {
			t.Errorf("%s: %v, want %v", name, got, test.want)
		}
	}
}

func TestMetricLatencyOfStreams(t *testing.T) {
	t.Parallel()
	receivedAt := time.Now()
	headerAt := receivedAt.Add(time.Second)
	for name, test := range map[string]struct {
		stream counters.Stream
		want   time.Duration
	}{
		"a download":         {counters.Stream{}, time.Minute},
		"a chunked download": {counters.Stream{StartedAt: headerAt}, time.Minute},
		"an event stream":    {counters.Stream{StartedAt: headerAt, IsStanding: true}, time.Second},
	} {
		if got := test.stream.MetricLatency(receivedAt, time.Minute); got != test.want {
			t.Errorf("latency of %s = %v, want %v", name, got, test.want)
		}
	}
}
