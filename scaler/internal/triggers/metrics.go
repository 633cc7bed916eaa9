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

// scrapesAtOnce is how many replicas of one function are asked at one time.
const scrapesAtOnce = 16

// metrics of one function: its own, and those of each source that a trigger names.
type metrics struct {
	used     *atomic.Int64
	spec     *function.Specification // that the triggers were compiled from
	triggers []trigger
	feeds    map[string]*feed // by name of the source; empty: the function itself
	counting sync.Mutex
	scrapes  Scrapes
}

type trigger struct {
	function.Trigger
	query *query
	err   error
}

func newMetrics(used *atomic.Int64) *metrics { return &metrics{used: used, feeds: map[string]*feed{}} }

func (m *metrics) clear() {
	for name, f := range m.feeds {
		f.store.clear()
		delete(m.feeds, name)
	}
	m.spec = nil
}

// feed is what comes from one place: the replicas of a function, or a source.
type feed struct {
	store  *store
	wanted selectors
	reach  time.Duration
	// scraped: somebody has to be asked.
	scraped bool
	// first and last are when an origin has answered, without a long gap between.
	first, last map[string]time.Time
	// missing says who did not answer at the last look; empty: all did.
	missing string
}

// prepare compiles the triggers of a function, if they are others than before.
func (m *metrics) prepare(f *workload.Function) {
	if m.spec == f.Spec {
		return
	}
	m.spec, m.triggers = f.Spec, nil
	for _, one := range m.feeds {
		one.wanted, one.reach, one.scraped = selectors{}, 0, false
	}
	for _, one := range f.Spec.Scale.Triggers {
		compiled := trigger{Trigger: one}
		compiled.query, compiled.err = compile(one.Query, f.Name, f.Namespace)
		if compiled.err == nil {
			m.feed(one.Source).want(compiled.query, one.Source != "")
		}
		m.triggers = append(m.triggers, compiled)
	}
}

// shown is what others may look at.
type shown struct {
	stores  map[string]*store // by source
	names   []string          // that queries ask for
	scrapes Scrapes
}

func (m *metrics) shown() shown {
	s := shown{stores: make(map[string]*store, len(m.feeds)), scrapes: m.scrapes}
	s.scrapes.Failures = maps.Clone(m.scrapes.Failures)
	for source, f := range m.feeds {
		s.stores[source] = f.store
		s.names = slices.AppendSeq(s.names, maps.Keys(f.wanted.names))
	}
	return s
}

func (m *metrics) feed(source string) *feed {
	f := m.feeds[source]
	if f == nil {
		f = &feed{store: newStore(m.used), first: map[string]time.Time{}, last: map[string]time.Time{}}
		m.feeds[source] = f
	}
	return f
}

func (f *feed) want(q *query, source bool) {
	f.wanted.add(q)
	f.reach = max(f.reach, q.reach)
	f.scraped = f.scraped || q.scraped || source
}

// read asks everybody once. All samples get the time of its beginning, so that those of several replicas add up.
func (m *metrics) read(ctx context.Context, now time.Time, t *Triggers, one *workload.Function) {
	every := interval(one.Spec.Scale)
	ctx, cancel := context.WithTimeout(ctx, min(every, maxScrape))
	defer cancel()
	var all sync.WaitGroup
	for name, f := range m.feeds {
		if len(f.wanted.all) == 0 {
			continue
		}
		keep := f.reach + lookback*every
		var from []endpoint
		unknown := ""
		if name != "" {
			i := slices.IndexFunc(one.Spec.Scale.Sources, func(s function.Source) bool { return s.Name == name })
			from = []endpoint{{url: one.Spec.Scale.Sources[i].URL, origin: "the source " + name, extra: []labels.Label{{Name: "job", Value: name}}}}
		} else {
			f.known(now, keep, one, t.Known(one.Name))
			if f.scraped {
				from, unknown = endpoints(one, t.Local)
			}
		}
		all.Go(func() { f.ask(ctx, now, every, keep, m.counted(t.client), from, unknown) })
	}
	all.Wait()
}

// reader reads one page of metrics.
type reader func(ctx context.Context, from endpoint, wanted selectors) ([]sample, error)

// counted is a scrape that is counted for metrics.
func (m *metrics) counted(client *http.Client) reader {
	return func(ctx context.Context, from endpoint, wanted selectors) ([]sample, error) {
		began := time.Now()
		samples, err := scrape(ctx, client, from, wanted)
		m.counting.Lock()
		defer m.counting.Unlock()
		m.scrapes.add(began, time.Since(began), err)
		return samples, err
	}
}

// ask reads from all endpoints.
func (f *feed) ask(ctx context.Context, now time.Time, every, keep time.Duration, read reader, from []endpoint, unknown string) {
	errs := make([]error, len(from))
	turns := make(chan struct{}, scrapesAtOnce)
	var all sync.WaitGroup
	for i, one := range from {
		turns <- struct{}{}
		all.Go(func() {
			defer func() { <-turns }()
			samples, err := read(ctx, one, f.wanted)
			if err == nil {
				err = f.store.add(one.origin, now, keep, samples)
			}
			errs[i] = err
		})
	}
	all.Wait()
	f.missing = unknown
	failed := 0
	gap := lookback * every
	for i, one := range from {
		if errs[i] != nil {
			failed++
			f.missing = fmt.Sprintf("%s does not say its metrics: %v", one.origin, errs[i])
			continue
		}
		if now.Sub(f.last[one.origin]) > gap {
			f.first[one.origin] = now
		}
		f.last[one.origin] = now
	}
	if failed > 1 {
		f.missing = fmt.Sprintf("%d of %d replicas do not say their metrics. %s", failed, len(from), f.missing)
	}
	for origin, at := range f.last {
		if now.Sub(at) > gap || origin != "" && !slices.ContainsFunc(from, func(e endpoint) bool { return e.origin == origin }) {
			delete(f.last, origin)
			delete(f.first, origin)
		}
	}
	f.store.drop(now.Add(-gap), func(origin string) bool { return !f.last[origin].IsZero() })
}

// known adds the built-in series.
func (f *feed) known(now time.Time, keep time.Duration, one *workload.Function, k Known) {
	var samples []sample
	add := func(name string, value float64, more ...string) {
		l := labels.FromStrings(append([]string{
			metricName, name, "function", one.Name, "app", one.Name, "namespace", one.Namespace, "job", "slimfaas",
		}, more...)...)
		if f.wanted.want(l) {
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
	if f.store.add("", now, keep, samples) != nil {
		return // there is no room, as those who are asked will say
	}
	if f.last[""].IsZero() {
		f.first[""] = now
	}
	f.last[""] = now
}

// partial says what a query does not see; empty: it sees everything.
func (f *feed) partial(now time.Time, q *query, source bool) string {
	if (q.scraped || source) && f.missing != "" {
		return f.missing
	}
	for origin, first := range f.first {
		if now.Sub(first) < q.reach && (q.scraped || source || origin == "") {
			return fmt.Sprintf("it looks back %s, and %s says its metrics for %s", q.reach, cmp.Or(origin, "SlimFaas"), now.Sub(first).Round(time.Second))
		}
	}
	return ""
}

// answer evaluates all triggers.
func (m *metrics) answer(ctx context.Context, now time.Time, every time.Duration) []scale.Reading {
	readings := make([]scale.Reading, len(m.triggers))
	for i, one := range m.triggers {
		readings[i].Trigger = one.Trigger
		if one.err != nil {
			readings[i].Unknown = one.err.Error()
			continue
		}
		f := m.feeds[one.Source]
		value, err := one.query.value(ctx, queryable{f.store}, every, now)
		readings[i].Value, readings[i].Partial = value, f.partial(now, one.query, one.Source != "")
		switch {
		case errors.Is(err, errNoData) && f.missing != "":
			readings[i].Unknown = f.missing
		case err != nil:
			readings[i].Unknown = err.Error()
		}
	}
	return readings
}

// endpoints are where the replicas of a function say their metrics. The names are Prometheus' own.
func endpoints(f *workload.Function, local bool) (all []endpoint, unknown string) {
	say := func(name string) string { return strings.TrimSpace(f.Annotations["prometheus.io/"+name]) }
	if !slices.Contains([]string{"true", "1", "yes"}, strings.ToLower(say("scrape"))) {
		return nil, `its pods are not asked for metrics: write the annotations prometheus.io/scrape: "true" and prometheus.io/port`
	}
	port, err := strconv.ParseUint(say("port"), 10, 16)
	if !local && (err != nil || port == 0) {
		return nil, "its annotation prometheus.io/port is no port"
	}
	path := "/" + strings.TrimPrefix(cmp.Or(say("path"), "/metrics"), "/")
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
			url: cmp.Or(strings.ToLower(say("scheme")), "http") + "://" + host + path, origin: r.Name,
			extra: []labels.Label{
				{Name: "pod", Value: r.Name}, {Name: "instance", Value: host}, {Name: "app", Value: f.Name}, {Name: "job", Value: f.Name},
				{Name: "namespace", Value: f.Namespace},
			},
		})
	}
	if len(all) == 0 {
		return nil, "none of its replicas is ready"
	}
	return all, ""
}
