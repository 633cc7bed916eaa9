package app

import (
	"cmp"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/slimfaas/slimfaas/scaler/internal/controller"
	"github.com/slimfaas/slimfaas/scaler/internal/triggers"
	"github.com/slimfaas/slimfaas/shared/telemetry"
)

// newRegistry returns a registry with this scaler's metrics. The per-function gauges have the same names as
// in SlimFaas for .NET, and only the leader exports them.
func (a *App) newRegistry() *prometheus.Registry {
	registry := telemetry.NewRegistry("scaler")
	registry.MustRegister(collector{a}, telemetry.CertificateCollector{Files: a.tls})
	return registry
}

// collector reads its values at scrape time, so that deleted functions leave no series behind.
type collector struct{ app *App }

var (
	functionLabels      = []string{"function"}
	currentReplicasDesc = prometheus.NewDesc("slimfaas_autoscaler_current_replicas",
		"Number of replicas requested from the orchestrator.", functionLabels, nil)
	desiredReplicasDesc = prometheus.NewDesc("slimfaas_autoscaler_desired_replicas",
		"Number of replicas that the scaler has decided the function should have.",
		functionLabels, nil)
	readyReplicasDesc = prometheus.NewDesc("slimfaas_autoscaler_ready_replicas",
		"Number of ready replicas of the function.",
		functionLabels, nil)
	unreadySecondsDesc = prometheus.NewDesc("slimfaas_scaler_function_unready_seconds",
		"Time for which the function has needed replicas while none was ready. "+
			"Absent for functions that are ready or asleep.", functionLabels, nil)
	failedStartSecondsDesc = prometheus.NewDesc("slimfaas_scaler_function_failed_start_seconds",
		"Like slimfaas_scaler_function_unready_seconds, but 0 while a start is within its timeout and has not failed. "+
			"If a start times out and the function goes back to sleep, the last value stays for 5 minutes.",
		functionLabels, nil)

	triggerLabels    = []string{"function", "metric"}
	triggerValueDesc = prometheus.NewDesc("slimfaas_autoscaler_trigger_value",
		"Current value of a scaling trigger or of a Target field; 0 if it has no value.", triggerLabels, nil)
	triggerValidDesc = prometheus.NewDesc("slimfaas_autoscaler_trigger_valid",
		"1 if the trigger's value is based on complete data, otherwise 0.",
		triggerLabels, nil)
	lastDecisionDesc = prometheus.NewDesc("slimfaas_autoscaler_last_decision",
		"Set to 1 for the direction and reason of the latest autoscaling decision.",
		[]string{"function", "direction", "reason"}, nil)
	timeAtMaxDesc = prometheus.NewDesc("slimfaas_autoscaler_at_replica_max_seconds_total",
		"Time for which the function has needed more replicas than its ReplicaMax allows.", functionLabels, nil)

	scrapeDurationDesc = prometheus.NewDesc("slimfaas_metrics_scrape_duration_seconds",
		"Time taken to scrape metrics from the function's replicas and external sources.", functionLabels, nil)
	scrapeFailuresDesc = prometheus.NewDesc("slimfaas_metrics_scrape_failures_total",
		"Number of failed metric scrapes, by reason.",
		[]string{"function", "reason"}, nil)
	lastScrapeDesc = prometheus.NewDesc("slimfaas_metrics_scrape_last_success_unixtime",
		"Unix time of the last successful metric scrape.", functionLabels, nil)

	leadingDesc = prometheus.NewDesc("slimfaas_scaler_leading", "1 if this scaler is the leader, otherwise 0.",
		nil, nil)
	epochDesc = prometheus.NewDesc("slimfaas_scaler_epoch",
		"Epoch of this scaler's leadership term; 0 if it is not the leader.", nil, nil)
	functionsDesc = prometheus.NewDesc("slimfaas_scaler_functions",
		"Number of functions discovered from the orchestrator.", nil, nil)
	edgesDesc = prometheus.NewDesc("slimfaas_scaler_edges_heard",
		"Number of edge processes whose load reports the scaler holds.", nil, nil)
	wakeRequestsDesc = prometheus.NewDesc("slimfaas_scaler_wake_requests_total",
		"Number of wake requests that this scaler has sent to the orchestrator.", nil, nil)
	scaleRequestsDesc = prometheus.NewDesc("slimfaas_scaler_scale_requests_total",
		"Number of scale requests sent to the orchestrator, by outcome.",
		[]string{"outcome"}, nil)
	drainsDesc = prometheus.NewDesc("slimfaas_scaler_drains_total", "Number of replica drains, by outcome.",
		[]string{"end"}, nil)
	passDurationDesc = prometheus.NewDesc("slimfaas_scaler_pass_seconds",
		"Number and total duration of the leader's reconcile passes.", nil, nil)
	longestPassDesc = prometheus.NewDesc("slimfaas_scaler_pass_longest_seconds",
		"Duration of the longest reconcile pass.", nil, nil)
	listRequestsDesc = prometheus.NewDesc("slimfaas_scaler_orchestrator_lists_total",
		"Number of full list requests sent to Kubernetes. It does not increase while the watches are healthy.", nil, nil)
	// legacyListRequestsDesc is the former name of listRequestsDesc, which dashboards and alerts may still
	// use.
	legacyListRequestsDesc = prometheus.NewDesc("slimfaas_scaler_orchestrator_listingtotal",
		"The same as slimfaas_scaler_orchestrator_lists_total, which is the name to use.", nil, nil)
	busOverrunsDesc = prometheus.NewDesc("slimfaas_bus_overruns_total",
		"Number of times that a bus subscription fell behind and began to drop messages.",
		nil, nil)
)

// Describe implements prometheus.Collector.
func (c collector) Describe(ch chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{currentReplicasDesc, desiredReplicasDesc, readyReplicasDesc,
		unreadySecondsDesc, failedStartSecondsDesc, leadingDesc, epochDesc, functionsDesc, edgesDesc, wakeRequestsDesc,
		scaleRequestsDesc, drainsDesc, passDurationDesc, longestPassDesc, listRequestsDesc, legacyListRequestsDesc,
		busOverrunsDesc} {
		ch <- desc
	}
	for _, desc := range []*prometheus.Desc{
		triggerValueDesc, triggerValidDesc, lastDecisionDesc, timeAtMaxDesc, scrapeDurationDesc, scrapeFailuresDesc,
		lastScrapeDesc,
	} {
		ch <- desc
	}
}

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	gauge := func(desc *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, labels...)
	}
	counter := func(desc *prometheus.Desc, value uint64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, float64(value), labels...)
	}
	for _, f := range c.app.controller.FunctionMetrics() {
		gauge(currentReplicasDesc, float64(f.Current), f.Function)
		gauge(desiredReplicasDesc, float64(f.Desired), f.Function)
		gauge(readyReplicasDesc, float64(f.Ready), f.Function)
		if !f.UnreadySince.IsZero() {
			gauge(unreadySecondsDesc, time.Since(f.UnreadySince).Seconds(), f.Function)
		}
		if duration, ok := f.FailedStartDuration(time.Now()); ok {
			gauge(failedStartSecondsDesc, duration.Seconds(), f.Function)
		}
		if f.Scaling != nil {
			c.collectScaling(f, gauge)
			ch <- prometheus.MustNewConstMetric(timeAtMaxDesc, prometheus.CounterValue, f.TimeAtReplicaMax.Seconds(), f.Function)
		}
	}
	for function, scrapes := range c.app.triggers.ScrapeStats() {
		buckets, cumulativeCount := map[float64]uint64{}, uint64(0)
		for i, upperBound := range triggers.ScrapeBuckets {
			cumulativeCount += scrapes.Buckets[i]
			buckets[upperBound] = cumulativeCount
		}
		ch <- prometheus.MustNewConstHistogram(scrapeDurationDesc, scrapes.Count, scrapes.TotalSeconds, buckets, function)
		for reason, n := range scrapes.Failures {
			counter(scrapeFailuresDesc, n, function, reason)
		}
		if !scrapes.LastSuccessAt.IsZero() {
			gauge(lastScrapeDesc, float64(scrapes.LastSuccessAt.Unix()), function)
		}
	}
	isLeading := 0.0
	if c.app.controller.Epoch() != 0 {
		isLeading = 1
	}
	gauge(leadingDesc, isLeading)
	gauge(epochDesc, float64(c.app.controller.Epoch()))
	gauge(functionsDesc, float64(len(c.app.workloads.Snapshot().Functions)))
	gauge(edgesDesc, float64(len(c.app.edgeLoads.Edges())))
	totals := c.app.controller.Totals()
	counter(wakeRequestsDesc, c.app.waker.RequestCount())
	counter(scaleRequestsDesc, totals.ScaleRequests, "done")
	counter(scaleRequestsDesc, totals.FailedRequests, "failed")
	counter(drainsDesc, totals.CompletedDrains, "stopped")
	counter(drainsDesc, totals.CancelledDrains, "cancelled")
	ch <- prometheus.MustNewConstSummary(passDurationDesc, totals.Passes, totals.TotalPassTime.Seconds(), nil)
	gauge(longestPassDesc, totals.LongestPass.Seconds())
	if lister, countsLists := c.app.Orchestrator.(interface{ ListCount() uint64 }); countsLists {
		counter(listRequestsDesc, lister.ListCount())
		counter(legacyListRequestsDesc, lister.ListCount())
	}
	counter(busOverrunsDesc, c.app.bus.Overruns())
}

// collectScaling exports the trigger values and the last autoscaling decision of one function.
func (c collector) collectScaling(
	f controller.FunctionMetrics, gauge func(desc *prometheus.Desc, value float64, labels ...string),
) {
	direction, reason := "hold", "metric"
	switch d := f.Scaling; {
	case d.Replicas > f.Current:
		direction = "up"
	case d.Replicas < f.Current:
		direction = "down"
	}
	usedNames := map[string]bool{}
	for _, s := range f.Scaling.Signals {
		name := cmp.Or(s.Metric, "unnamed")
		for i := 2; usedNames[name]; i++ { // a duplicate series would fail the whole scrape
			name = fmt.Sprintf("%s-%d", cmp.Or(s.Metric, "unnamed"), i)
		}
		usedNames[name] = true
		valid := 0.0
		if s.UnknownReason == "" {
			valid = 1
		} else if direction == "hold" {
			reason = "missing_metric"
		}
		gauge(triggerValueDesc, s.Value, f.Function, name)
		gauge(triggerValidDesc, valid, f.Function, name)
	}
	gauge(lastDecisionDesc, 1, f.Function, direction, reason)
}
