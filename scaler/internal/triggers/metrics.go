package triggers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/slimfaas/slimfaas/scaler/internal/decide/scale"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// maxScrapesPerFunction limits how many replicas of one function are scraped at once.
const maxScrapesPerFunction = 16

// functionMetrics holds the triggers of one function and the samples they need, from its replicas and from
// external sources.
type functionMetrics struct {
	// totalStoredPoints counts the samples stored for all functions, which share one memory limit.
	totalStoredPoints *atomic.Int64
	spec              *function.Specification // the specification that the triggers were compiled from
	triggers          []compiledTrigger
	jobs              map[string]*scrapeJob // by external source name; the key "" is the function's own replicas
	scrapeStatsMu     sync.Mutex
	scrapeStats       ScrapeStats
}

type compiledTrigger struct {
	function.Trigger
	query      *query
	compileErr error
}

func newFunctionMetrics(totalStoredPoints *atomic.Int64) *functionMetrics {
	return &functionMetrics{totalStoredPoints: totalStoredPoints, jobs: map[string]*scrapeJob{}}
}

func (m *functionMetrics) clear() {
	for name, job := range m.jobs {
		job.store.clear()
		delete(m.jobs, name)
	}
	m.spec = nil
}

// scrapeJob is a group of scrape targets whose samples are stored together, like a job in Prometheus: either
// all replicas of a function, or one external source. The built-in series, which SlimFaas computes itself,
// are stored under the target name "".
type scrapeJob struct {
	store     *store
	selectors selectors
	maxRange  time.Duration
	// needsScrape is false if the queries use only built-in series.
	needsScrape bool
	// firstSuccessAt and lastSuccessAt are, by target name, the start and end of the current sequence of
	// successful scrapes without a long gap.
	firstSuccessAt, lastSuccessAt map[string]time.Time
	// scrapeProblem describes the failures in the last round of scrapes, or is empty.
	scrapeProblem string
}

// compileTriggers compiles a function's triggers if its specification has changed.
func (m *functionMetrics) compileTriggers(f *workload.Function) {
	if m.spec == f.Spec {
		return
	}
	m.spec = f.Spec
	m.triggers = nil
	for _, job := range m.jobs {
		job.selectors = selectors{}
		job.maxRange = 0
		job.needsScrape = false
	}
	for _, trigger := range f.Spec.Scale.Triggers {
		compiled := compiledTrigger{Trigger: trigger}
		compiled.query, compiled.compileErr = compileQuery(trigger.Query, f.Name, f.Namespace)
		if compiled.compileErr == nil {
			m.getOrCreateJob(trigger.Source).addQuery(compiled.query, trigger.Source != "")
		}
		m.triggers = append(m.triggers, compiled)
	}
}

// metricsSnapshot is the part of functionMetrics that other goroutines may read.
type metricsSnapshot struct {
	stores      map[string]*store // by external source name, or "" for the function's replicas
	metricNames []string          // metric names used by the queries
	scrapeStats ScrapeStats
}

func (m *functionMetrics) snapshot() metricsSnapshot {
	s := metricsSnapshot{stores: make(map[string]*store, len(m.jobs)), scrapeStats: m.scrapeStats}
	s.scrapeStats.Failures = maps.Clone(m.scrapeStats.Failures)
	for source, job := range m.jobs {
		s.stores[source] = job.store
		s.metricNames = slices.AppendSeq(s.metricNames, maps.Keys(job.selectors.metricNames))
	}
	return s
}

func (m *functionMetrics) getOrCreateJob(source string) *scrapeJob {
	job := m.jobs[source]
	if job == nil {
		job = &scrapeJob{
			store:          newStore(m.totalStoredPoints),
			firstSuccessAt: map[string]time.Time{},
			lastSuccessAt:  map[string]time.Time{},
		}
		m.jobs[source] = job
	}
	return job
}

func (j *scrapeJob) addQuery(q *query, isExternalSource bool) {
	j.selectors.add(q)
	j.maxRange = max(j.maxRange, q.maxRange)
	j.needsScrape = j.needsScrape || q.needsScrape || isExternalSource
}

// collectSamples runs every scrape job once. All samples get the timestamp now, so that those of different
// replicas can be summed.
func (m *functionMetrics) collectSamples(ctx context.Context, now time.Time, t *Triggers, fn *workload.Function) {
	interval := scrapeInterval(fn.Spec.Scale)
	ctx, cancel := context.WithTimeout(ctx, min(interval, scrapeTimeout))
	defer cancel()
	var wg sync.WaitGroup
	for name, job := range m.jobs {
		if len(job.selectors.matchers) == 0 {
			continue
		}
		retention := job.maxRange + lookbackIntervals*interval
		var endpoints []endpoint
		noEndpointsReason := ""
		if name != "" {
			i := slices.IndexFunc(fn.Spec.Scale.Sources, func(s function.Source) bool { return s.Name == name })
			endpoints = []endpoint{
				{
					url:          fn.Spec.Scale.Sources[i].URL,
					targetName:   "the source " + name,
					targetLabels: []labels.Label{{Name: "job", Value: name}},
				},
			}
		} else {
			job.addBuiltinSamples(now, retention, fn, t.BuiltinMetrics(fn.Name))
			if job.needsScrape {
				endpoints, noEndpointsReason = replicaEndpoints(fn, t.ReplicasAreLocal)
			}
		}
		wg.Go(func() {
			job.scrapeAll(ctx, now, interval, retention, m.instrumentedScrape(t), endpoints, noEndpointsReason)
		})
	}
	wg.Wait()
}

// scrapeFunc scrapes one endpoint.
type scrapeFunc func(ctx context.Context, target endpoint, neededSeries selectors) ([]sample, error)

// instrumentedScrape returns a scrapeFunc that records its duration and outcome in m.scrapeStats.
func (m *functionMetrics) instrumentedScrape(t *Triggers) scrapeFunc {
	return func(ctx context.Context, target endpoint, neededSeries selectors) ([]sample, error) {
		client := t.client
		if target.speaksH2C {
			client = t.h2cClient
		}
		startedAt := time.Now()
		samples, err := scrape(ctx, client, target, neededSeries)
		m.scrapeStatsMu.Lock()
		defer m.scrapeStatsMu.Unlock()
		m.scrapeStats.add(startedAt, time.Since(startedAt), err)
		return samples, err
	}
}

// scrapeAll scrapes the endpoints, stores their samples, and drops the series of targets that are gone.
// noEndpointsReason says why there are no endpoints, if there are none.
func (j *scrapeJob) scrapeAll(
	ctx context.Context, now time.Time, interval, retention time.Duration, scrapeTarget scrapeFunc, endpoints []endpoint,
	noEndpointsReason string,
) {
	errs := make([]error, len(endpoints))
	slots := make(chan struct{}, maxScrapesPerFunction)
	var wg sync.WaitGroup
	for i, target := range endpoints {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			samples, err := scrapeTarget(ctx, target, j.selectors)
			if err == nil {
				err = j.store.add(target.targetName, now, retention, samples)
			}
			errs[i] = err
		})
	}
	wg.Wait()
	j.scrapeProblem = noEndpointsReason
	failedCount := 0
	maxGap := lookbackIntervals * interval
	for i, target := range endpoints {
		if errs[i] != nil {
			failedCount++
			j.scrapeProblem = fmt.Sprintf("cannot scrape %s: %v", target.targetName, errs[i])
			continue
		}
		if now.Sub(j.lastSuccessAt[target.targetName]) > maxGap {
			j.firstSuccessAt[target.targetName] = now
		}
		j.lastSuccessAt[target.targetName] = now
	}
	if failedCount > 1 {
		j.scrapeProblem = fmt.Sprintf("%d of %d replicas cannot be scraped. %s",
			failedCount, len(endpoints), j.scrapeProblem)
	}
	for targetName, successAt := range j.lastSuccessAt {
		if now.Sub(successAt) > maxGap || (targetName != "" && !slices.ContainsFunc(endpoints, func(e endpoint) bool {
			return e.targetName == targetName
		})) {
			delete(j.lastSuccessAt, targetName)
			delete(j.firstSuccessAt, targetName)
		}
	}
	j.store.dropSeries(now.Add(-maxGap), func(targetName string) bool { return !j.lastSuccessAt[targetName].IsZero() })
}

// addBuiltinSamples stores the current values of the built-in series, which SlimFaas computes itself.
func (j *scrapeJob) addBuiltinSamples(
	now time.Time, retention time.Duration, fn *workload.Function, builtin BuiltinMetrics,
) {
	var samples []sample
	add := func(name string, value float64, extraLabels ...string) {
		l := labels.FromStrings(append([]string{
			metricNameLabel, name, "function", fn.Name, "app", fn.Name, "namespace", fn.Namespace, "job", "slimfaas",
		}, extraLabels...)...)
		if j.selectors.matchesSeries(l) {
			samples = append(samples, sample{key: l.String(), labels: func() labels.Labels { return l }, value: value})
		}
	}
	add("slimfaas_function_queue_ready_items", float64(builtin.QueuedCalls))
	add("slimfaas_function_queue_in_flight_items", float64(builtin.RunningCalls))
	add("slimfaas_function_queue_retry_pending_items", float64(builtin.DelayedCalls))
	add("slimfaas_function_calls_total", float64(builtin.SyncCallsStarted), "kind", "sync")
	add("slimfaas_function_calls_total", float64(builtin.AsyncAndEventCallsStarted), "kind", "async")
	add("slimfaas_function_call_seconds_total", builtin.SyncCallSeconds, "kind", "sync")
	add("slimfaas_function_call_seconds_total", builtin.AsyncAndEventCallSeconds, "kind", "async")
	if j.store.add("", now, retention, samples) != nil {
		return // the store is full, which the scrapes will report
	}
	if j.lastSuccessAt[""].IsZero() {
		j.firstSuccessAt[""] = now
	}
	j.lastSuccessAt[""] = now
}

// incompleteReason returns why a query sees only part of its data, or "".
func (j *scrapeJob) incompleteReason(now time.Time, q *query, isExternalSource bool) string {
	if (q.needsScrape || isExternalSource) && j.scrapeProblem != "" {
		return j.scrapeProblem
	}
	for targetName, firstSuccessAt := range j.firstSuccessAt {
		if now.Sub(firstSuccessAt) < q.maxRange && (q.needsScrape || isExternalSource || targetName == "") {
			return fmt.Sprintf("the query's range is %s, but %s has been scraped for only %s",
				userinput.FormatDuration(q.maxRange), cmp.Or(targetName, "SlimFaas"),
				userinput.FormatDuration(now.Sub(firstSuccessAt).Round(time.Second)))
		}
	}
	return ""
}

// evaluateTriggers evaluates all triggers.
func (m *functionMetrics) evaluateTriggers(
	ctx context.Context, now time.Time, interval time.Duration,
) []scale.TriggerReading {
	readings := make([]scale.TriggerReading, len(m.triggers))
	for i, trigger := range m.triggers {
		readings[i].Trigger = trigger.Trigger
		if trigger.compileErr != nil {
			readings[i].UnknownReason = trigger.compileErr.Error()
			continue
		}
		job := m.jobs[trigger.Source]
		value, err := trigger.query.evaluate(ctx, storeSet{job.store}, interval, now)
		readings[i].Value, readings[i].IncompleteReason = value, job.incompleteReason(now, trigger.query,
			trigger.Source != "")
		switch {
		case errors.Is(err, errNoData) && job.scrapeProblem != "":
			readings[i].UnknownReason = job.scrapeProblem
		case err != nil:
			readings[i].UnknownReason = err.Error()
		}
	}
	return readings
}

// sourceWarnings says which external sources cannot be read, or give a trigger no value. readings are those of the
// latest evaluation.
func (m *functionMetrics) sourceWarnings(readings []scale.TriggerReading) (warnings []string) {
	const impact = "; meanwhile the trigger neither wakes the function nor lets it scale down"
	const emptyRemedy = "; if no value means no work, end the query with: or vector(0)"
	for _, r := range readings {
		source, job := r.Trigger.Source, m.jobs[r.Trigger.Source]
		switch {
		case source == "":
		case job != nil && job.scrapeProblem != "":
			warnings = append(warnings, job.scrapeProblem+"; check its Url in SlimFaas/Scale, and that its server runs"+impact)
		case r.UnknownReason != "" && r.IncompleteReason == "": // otherwise its range has yet to fill
			warnings = append(warnings, fmt.Sprintf("the query %s on the source %s has no value: %s%s",
				r.Trigger.Query, source, r.UnknownReason, impact+emptyRemedy))
		}
	}
	slices.Sort(warnings)
	return slices.Compact(warnings)
}

// replicaEndpoints returns the metrics endpoints of a function's ready replicas, according to its
// prometheus.io annotations. If there are none, noEndpointsReason says why. useReplicaPort selects each
// replica's own port instead of the annotated one, for replicas that are processes on one machine.
func replicaEndpoints(f *workload.Function, useReplicaPort bool) (endpoints []endpoint, noEndpointsReason string) {
	annotation := func(name string) string { return strings.TrimSpace(f.Annotations["prometheus.io/"+name]) }
	if !slices.Contains([]string{"true", "1", "yes"}, strings.ToLower(annotation("scrape"))) {
		return nil, `its pods are not scraped: add the annotations prometheus.io/scrape: "true" and prometheus.io/port`
	}
	port, err := strconv.ParseUint(annotation("port"), 10, 16)
	if !useReplicaPort && (err != nil || port == 0) {
		return nil, "its annotation prometheus.io/port is not a valid port"
	}
	scheme := cmp.Or(strings.ToLower(annotation("scheme")), "http")
	path := "/" + strings.TrimPrefix(cmp.Or(annotation("path"), "/metrics"), "/")
	for i := range f.Replicas {
		r := &f.Replicas[i]
		if r.Phase != orchestrator.Ready || r.Host == "" {
			continue
		}
		replicaPort := port
		if useReplicaPort && len(r.Ports) > 0 {
			replicaPort = uint64(r.Ports[0])
		}
		host := net.JoinHostPort(r.Host, strconv.FormatUint(replicaPort, 10))
		endpoints = append(endpoints, endpoint{
			url:        scheme + "://" + host + path,
			speaksH2C:  f.Spec.H2C && scheme == "http" && len(r.Ports) > 0 && replicaPort == uint64(r.Ports[0]),
			targetName: r.Name,
			targetLabels: []labels.Label{
				{Name: "pod", Value: r.Name}, {Name: "instance", Value: host}, {Name: "app", Value: f.Name},
				{Name: "job", Value: f.Name},
				{Name: "namespace", Value: f.Namespace},
			},
		})
	}
	if len(endpoints) == 0 {
		return nil, "none of its replicas is ready"
	}
	return endpoints, ""
}
