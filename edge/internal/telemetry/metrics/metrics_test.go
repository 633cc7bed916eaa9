package metrics_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/slimfaas/slimfaas/edge/internal/async"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/metrics"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// gatherSeries returns one line per series that Prometheus would store. A histogram has one per bucket, plus
// its sum and count.
func gatherSeries(t *testing.T, c *metrics.Collector) (series []string) {
	t.Helper()
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(c)
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, family := range families {
		for _, m := range family.GetMetric() {
			var labels []string
			for _, l := range m.GetLabel() {
				labels = append(labels, l.GetName()+"="+l.GetValue())
			}
			name := family.GetName() + "{" + strings.Join(labels, ",") + "}"
			if family.GetType() != dto.MetricType_HISTOGRAM {
				series = append(series, fmt.Sprint(name, " ", m.GetCounter().GetValue()+m.GetGauge().GetValue()))
				continue
			}
			series = append(series, fmt.Sprint(name, " sum ", m.GetHistogram().GetSampleSum()),
				fmt.Sprint(name, " count ", m.GetHistogram().GetSampleCount()))
			for _, b := range m.GetHistogram().GetBucket() {
				series = append(series, fmt.Sprint(name, " up to ", b.GetUpperBound(), " ", b.GetCumulativeCount()))
			}
			series = append(series, name+" up to +Inf")
		}
	}
	return series
}

func newCollector(functionCount int) *metrics.Collector {
	set := replica.NewSet(loadreport.NewTracker())
	for i := range functionCount {
		set.Apply(&wire.FunctionRecord{
			Name:    fmt.Sprint("f", i),
			Version: &wire.Version{Epoch: 1, Seq: 1},
		}, &function.Specification{})
	}
	return &metrics.Collector{
		Functions:      set,
		Requests:       &counters.Requests{},
		UploadBudget:   storedrequest.NewBudget(1, 0, quota.Rule{}),
		Bus:            idle{},
		Deliverer:      idle{},
		PublicServer:   idle{},
		EventLoops:     idle{},
		EventPublisher: idle{},
	}
}

// idle stands for the components of an edge that is connected and has served nothing.
type idle struct{}

func (idle) Connected() bool                    { return true }
func (idle) Overruns() uint64                   { return 0 }
func (idle) State() async.State                 { return async.State{Session: 1} }
func (idle) Conns() (int, uint64)               { return 0, 0 }
func (idle) CompletedCalls() uint64             { return 0 }
func (idle) EventCounts() (_, _, _ uint64)      { return }
func (idle) SkippedCount() uint64               { return 0 }
func (idle) DelegationCounts() (_, _, _ uint64) { return }

// Four gauges for each of 2,000 sleeping functions would be 8,000 more series on every edge.
func TestSleepingFunctionsExportOnlyTwoSeries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		emptyCollector, largeCollector := newCollector(0), newCollector(2000)
		baselineSeries := len(gatherSeries(t, emptyCollector))
		baselineSeries += 2 * 2000
		if n := len(gatherSeries(t, largeCollector)); n != baselineSeries {
			t.Errorf("%d series with 2,000 functions that nobody has called, want %d", n, baselineSeries)
		}
		f, _ := largeCollector.Functions.Get("f7")
		endPending := f.Load().BeginPending()
		endPending()
		f.Calls.Record(counters.Sync, counters.Successful, 20*time.Millisecond)
		seriesWhileAwake := len(gatherSeries(t, largeCollector)) - baselineSeries
		time.Sleep(time.Hour)
		seriesWhileAsleep := len(gatherSeries(t, largeCollector)) - baselineSeries
		t.Logf("%d series before a call; a function that is called adds %d, and %d once it sleeps again",
			baselineSeries, seriesWhileAwake, seriesWhileAsleep)
		if seriesWhileAwake > 21 || seriesWhileAsleep > 17 {
			t.Errorf("a call adds %d series, and %d once the function sleeps again; want at most 21 and 17",
				seriesWhileAwake, seriesWhileAsleep)
		}
	})
}

// Prometheus sees no increase in a counter's first value.
func TestErrorCountersStartAtZero(t *testing.T) {
	t.Parallel()
	c := newCollector(2)
	c.Functions.Apply(&wire.FunctionRecord{Name: "subscriber", Version: &wire.Version{Epoch: 1, Seq: 1}},
		&function.Specification{SubscribeEvents: []function.Subscription{{}}})
	f, _ := c.Functions.Get("f1")
	f.Calls.Record(counters.Sync, counters.ServerError, time.Second)
	var got []string
	for _, series := range gatherSeries(t, c) {
		if rest, ok := strings.CutPrefix(series, "slimfaas_edge_calls_total"); ok {
			got = append(got, rest)
		}
	}
	want := []string{
		"{code=2xx,function=f1,kind=sync} 0",
		"{code=5xx,function=f0,kind=async} 0",
		"{code=5xx,function=f0,kind=sync} 0",
		"{code=5xx,function=f1,kind=async} 0",
		"{code=5xx,function=f1,kind=sync} 1",
		"{code=5xx,function=subscriber,kind=async} 0",
		"{code=5xx,function=subscriber,kind=event} 0",
		"{code=5xx,function=subscriber,kind=sync} 0",
		"{code=aborted,function=f1,kind=sync} 0",
	}
	if !slices.Equal(got, want) {
		t.Errorf("call counters = %q, want %q", got, want)
	}
}

func TestCallAndRequestSeries(t *testing.T) {
	t.Parallel()
	c := newCollector(1)
	f, _ := c.Functions.Get("f0")
	f.Calls.Record(counters.Async, counters.ClientError, 20*time.Millisecond)
	f.Calls.Record(counters.Async, counters.Aborted, 2*time.Second)
	c.Requests.Record(route.Function, "POST", counters.ServerError, time.Second)
	c.Requests.Record(route.Unknown, "BREW", counters.ClientError, time.Second)
	series := gatherSeries(t, c)
	for _, want := range []string{
		"slimfaas_edge_calls_total{code=2xx,function=f0,kind=async} 0",
		"slimfaas_edge_calls_total{code=4xx,function=f0,kind=async} 1",
		"slimfaas_edge_calls_total{code=5xx,function=f0,kind=async} 0",
		"slimfaas_edge_calls_total{code=aborted,function=f0,kind=async} 1",
		"slimfaas_edge_call_seconds{function=f0,kind=async} sum 2.02",
		"slimfaas_edge_call_seconds{function=f0,kind=async} up to 0.064 1",
		"slimfaas_edge_call_seconds{function=f0,kind=async} up to 4.096 2",
		"slimfaas_edge_call_seconds{function=f0,kind=async} up to 0.001 0",
		"slimfaas_edge_call_seconds{function=f0,kind=async} up to 262.144 2",
		"http_requests_received_total{code=5xx,endpoint=/function/{functionName}/{**functionPath},method=POST} 1",
		"http_request_duration_seconds{code=5xx,endpoint=/function/{functionName}/{**functionPath},method=POST} up to 0.512 0",
		"http_request_duration_seconds{code=5xx,endpoint=/function/{functionName}/{**functionPath},method=POST} up to 1.024 1",
		"http_requests_received_total{code=4xx,endpoint=,method=other} 1",
	} {
		if !slices.Contains(series, want) {
			t.Errorf("there is no %s in\n%s", want, strings.Join(series, "\n"))
		}
	}
}
