package triggers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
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
)

// maxScrapesPerFunction limits how many replicas of one function are scraped at once.
const maxScrapesPerFunction = 16

// functionMetrics holds the triggers of one function and the samples they need, from its replicas and from
// external sources.
type functionMetrics struct {
	totalPoints *atomic.Int64
	spec        *function.Specification // that the triggers were compiled from
	triggers    []trigger
	feeds       map[string]*feed // by source name; "" is the function itself
	scrapesMu   sync.Mutex
	scrapes     ScrapeStats
}

type trigger struct {
	function.Trigger
	query *query
	err   error
}

func newFunctionMetrics(used *atomic.Int64) *functionMetrics {
	return &functionMetrics{totalPoints: used, feeds: map[string]*feed{}}
}

func (m *functionMetrics) clear() {
	for name, f := range m.feeds {
		f.store.clear()
		delete(m.feeds, name)
	}
	m.spec = nil
}

// feed holds the samples from one place: a function's replicas, or an external source. An origin is one
// replica or source within a feed; the origin "" stands for the built-in series.
type feed struct {
	store    *store
	wanted   selectors
	maxRange time.Duration
	// needsScrape is false if the queries use only built-in series.
	needsScrape bool
	// firstSuccess and lastSuccess delimit each origin's current run of scrapes without a long gap.
	firstSuccess, lastSuccess map[string]time.Time
	// scrapeProblem describes the failures in the last round of scrapes, or is empty.
	scrapeProblem string
}

// compileTriggers compiles a function's triggers if its specification has changed.
func (m *functionMetrics) compileTriggers(f *workload.Function) {
	if m.spec == f.Spec {
		return
	}
	m.spec, m.triggers = f.Spec, nil
	for _, one := range m.feeds {
		one.wanted, one.maxRange, one.needsScrape = selectors{}, 0, false
	}
	for _, one := range f.Spec.Scale.Triggers {
		compiled := trigger{Trigger: one}
		compiled.query, compiled.err = compileQuery(one.Query, f.Name, f.Namespace)
		if compiled.err == nil {
			m.feedFor(one.Source).addQuery(compiled.query, one.Source != "")
		}
		m.triggers = append(m.triggers, compiled)
	}
}

// metricsSnapshot is the part of functionMetrics that other goroutines may read.
type metricsSnapshot struct {
	stores  map[string]*store // by source
	names   []string          // metric names used by the queries
	scrapes ScrapeStats
}

func (m *functionMetrics) snapshot() metricsSnapshot {
	s := metricsSnapshot{stores: make(map[string]*store, len(m.feeds)), scrapes: m.scrapes}
	s.scrapes.Failures = maps.Clone(m.scrapes.Failures)
	for source, f := range m.feeds {
		s.stores[source] = f.store
		s.names = slices.AppendSeq(s.names, maps.Keys(f.wanted.names))
	}
	return s
}

func (m *functionMetrics) feedFor(source string) *feed {
	f := m.feeds[source]
	if f == nil {
		f = &feed{store: newStore(m.totalPoints), firstSuccess: map[string]time.Time{}, lastSuccess: map[string]time.Time{}}
		m.feeds[source] = f
	}
	return f
}

func (f *feed) addQuery(q *query, source bool) {
	f.wanted.add(q)
	f.maxRange = max(f.maxRange, q.maxRange)
	f.needsScrape = f.needsScrape || q.needsScrape || source
}

// collectSamples scrapes every feed once. All samples get the timestamp now, so that those of different
// replicas can be summed.
func (m *functionMetrics) collectSamples(ctx context.Context, now time.Time, t *Triggers, fn *workload.Function) {
	period := scrapeInterval(fn.Spec.Scale)
	ctx, cancel := context.WithTimeout(ctx, min(period, scrapeTimeout))
	defer cancel()
	var all sync.WaitGroup
	for name, f := range m.feeds {
		if len(f.wanted.all) == 0 {
			continue
		}
		retention := f.maxRange + lookbackIntervals*period
		var from []endpoint
		unknown := ""
		if name != "" {
			i := slices.IndexFunc(fn.Spec.Scale.Sources, func(s function.Source) bool { return s.Name == name })
			from = []endpoint{
				{
					url: fn.Spec.Scale.Sources[i].URL, origin: "the source " + name, extra: []labels.Label{{Name: "job", Value: name}},
				},
			}
		} else {
			f.addBuiltinSamples(now, retention, fn, t.BuiltinMetrics(fn.Name))
			if f.needsScrape {
				from, unknown = replicaEndpoints(fn, t.Local)
			}
		}
		all.Go(func() { f.scrapeAll(ctx, now, period, retention, m.instrumentedScrape(t.client), from, unknown) })
	}
	all.Wait()
}

// scrapeFunc scrapes one endpoint.
type scrapeFunc func(ctx context.Context, from endpoint, wanted selectors) ([]sample, error)

// instrumentedScrape returns a scrapeFunc that records its duration and outcome in m.scrapes.
func (m *functionMetrics) instrumentedScrape(client *http.Client) scrapeFunc {
	return func(ctx context.Context, from endpoint, wanted selectors) ([]sample, error) {
		began := time.Now()
		samples, err := scrape(ctx, client, from, wanted)
		m.scrapesMu.Lock()
		defer m.scrapesMu.Unlock()
		m.scrapes.add(began, time.Since(began), err)
		return samples, err
	}
}

// scrapeAll scrapes the endpoints, stores their samples, and drops origins that are gone. unknown is the
// reason why there are no endpoints, if any.
func (f *feed) scrapeAll(
	ctx context.Context, now time.Time, period, retention time.Duration, read scrapeFunc, from []endpoint, unknown string,
) {
	errs := make([]error, len(from))
	slots := make(chan struct{}, maxScrapesPerFunction)
	var all sync.WaitGroup
	for i, one := range from {
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			samples, err := read(ctx, one, f.wanted)
			if err == nil {
				err = f.store.add(one.origin, now, retention, samples)
			}
			errs[i] = err
		})
	}
	all.Wait()
	f.scrapeProblem = unknown
	failed := 0
	gap := lookbackIntervals * period
	for i, one := range from {
		if errs[i] != nil {
			failed++
			f.scrapeProblem = fmt.Sprintf("%s does not say its metrics: %v", one.origin, errs[i])
			continue
		}
		if now.Sub(f.lastSuccess[one.origin]) > gap {
			f.firstSuccess[one.origin] = now
		}
		f.lastSuccess[one.origin] = now
	}
	if failed > 1 {
		f.scrapeProblem = fmt.Sprintf("%d of %d replicas do not say their metrics. %s", failed, len(from), f.scrapeProblem)
	}
	for origin, at := range f.lastSuccess {
		if now.Sub(at) > gap || origin != "" && !slices.ContainsFunc(from, func(e endpoint) bool {
			return e.origin == origin
		}) {
			delete(f.lastSuccess, origin)
			delete(f.firstSuccess, origin)
		}
	}
	f.store.dropSeries(now.Add(-gap), func(origin string) bool { return !f.lastSuccess[origin].IsZero() })
}

// addBuiltinSamples adds the built-in series.
func (f *feed) addBuiltinSamples(now time.Time, retention time.Duration, fn *workload.Function, k BuiltinMetrics) {
	var samples []sample
	add := func(name string, value float64, more ...string) {
		l := labels.FromStrings(append([]string{
			metricNameLabel, name, "function", fn.Name, "app", fn.Name, "namespace", fn.Namespace, "job", "slimfaas",
		}, more...)...)
		if f.wanted.matchesSeries(l) {
			samples = append(samples, sample{key: l.String(), labels: func() labels.Labels { return l }, value: value})
		}
	}
	add("slimfaas_function_queue_ready_items", float64(k.Ready))
	add("slimfaas_function_queue_in_flight_items", float64(k.InFlight))
	add("slimfaas_function_queue_retry_pending_items", float64(k.RetryPending))
	add("slimfaas_function_calls_total", float64(k.Calls), "kind", "sync")
	add("slimfaas_function_calls_total", float64(k.Deliveries), "kind", "async")
	add("slimfaas_function_call_seconds_total", k.CallSeconds, "kind", "sync")
	add("slimfaas_function_call_seconds_total", k.DeliveriesSeconds, "kind", "async")
	if f.store.add("", now, retention, samples) != nil {
		return // the store is full, which the scrapes will report
	}
	if f.lastSuccess[""].IsZero() {
		f.firstSuccess[""] = now
	}
	f.lastSuccess[""] = now
}

// incompleteReason returns why a query sees only part of its data, or "".
func (f *feed) incompleteReason(now time.Time, q *query, source bool) string {
	if (q.needsScrape || source) && f.scrapeProblem != "" {
		return f.scrapeProblem
	}
	for origin, first := range f.firstSuccess {
		if now.Sub(first) < q.maxRange && (q.needsScrape || source || origin == "") {
			return fmt.Sprintf("it looks back %s, and %s says its metrics for %s",
				q.maxRange, cmp.Or(origin, "SlimFaas"), now.Sub(first).Round(time.Second))
		}
	}
	return ""
}

// evaluateTriggers evaluates all triggers.
func (m *functionMetrics) evaluateTriggers(ctx context.Context, now time.Time, period time.Duration) []scale.Reading {
	readings := make([]scale.Reading, len(m.triggers))
	for i, one := range m.triggers {
		readings[i].Trigger = one.Trigger
		if one.err != nil {
			readings[i].Unknown = one.err.Error()
			continue
		}
		f := m.feeds[one.Source]
		value, err := one.query.evaluate(ctx, queryable{f.store}, period, now)
		readings[i].Value, readings[i].Partial = value, f.incompleteReason(now, one.query, one.Source != "")
		switch {
		case errors.Is(err, errNoData) && f.scrapeProblem != "":
			readings[i].Unknown = f.scrapeProblem
		case err != nil:
			readings[i].Unknown = err.Error()
		}
	}
	return readings
}

// replicaEndpoints returns the metrics endpoints of a function's ready replicas, according to its
// prometheus.io annotations. If there are none, unknown says why.
func replicaEndpoints(f *workload.Function, local bool) (all []endpoint, unknown string) {
	annotation := func(name string) string { return strings.TrimSpace(f.Annotations["prometheus.io/"+name]) }
	if !slices.Contains([]string{"true", "1", "yes"}, strings.ToLower(annotation("scrape"))) {
		return nil, `its pods are not asked for metrics: write the annotations prometheus.io/scrape: "true" and prometheus.io/port`
	}
	port, err := strconv.ParseUint(annotation("port"), 10, 16)
	if !local && (err != nil || port == 0) {
		return nil, "its annotation prometheus.io/port is no port"
	}
	path := "/" + strings.TrimPrefix(cmp.Or(annotation("path"), "/metrics"), "/")
	for i := range f.Replicas {
		r := &f.Replicas[i]
		if r.Phase != orchestrator.Ready || r.Host == "" {
			continue
		}
		at := port
		if local && len(r.Ports) > 0 {
			at = uint64(r.Ports[0])
		}
		host := net.JoinHostPort(r.Host, strconv.FormatUint(at, 10))
		all = append(all, endpoint{
			url: cmp.Or(strings.ToLower(annotation("scheme")), "http") + "://" + host + path, origin: r.Name,
			extra: []labels.Label{
				{Name: "pod", Value: r.Name}, {Name: "instance", Value: host}, {Name: "app", Value: f.Name},
				{Name: "job", Value: f.Name},
				{Name: "namespace", Value: f.Namespace},
			},
		})
	}
	if len(all) == 0 {
		return nil, "none of its replicas is ready"
	}
	return all, ""
}
