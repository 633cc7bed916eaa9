package triggers_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide/scale"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/triggers"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/socket"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// fixture runs Triggers over functions whose replicas are test servers.
type fixture struct {
	t               *testing.T
	workloads       *workload.Set
	triggers        *triggers.Triggers
	builtin         atomic.Pointer[triggers.BuiltinMetrics]
	readingsChanged notify.Signal
}

func newFixture(t *testing.T, replicasAreLocal bool) *fixture {
	fx := &fixture{
		t:               t,
		workloads:       workload.New(time.Now, slog.New(slog.DiscardHandler)),
		readingsChanged: notify.NewSignal(),
	}
	fx.builtin.Store(&triggers.BuiltinMetrics{})
	fx.triggers = triggers.New(triggers.Options{
		Workloads:         fx.workloads,
		ReplicasAreLocal:  replicasAreLocal,
		BuiltinMetrics:    func(string) triggers.BuiltinMetrics { return *fx.builtin.Load() },
		OnReadingsChanged: fx.readingsChanged.Send,
	})
	if socket.IsSimulated() {
		fx.triggers.SetTransport(http.DefaultTransport)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		fx.triggers.Run(ctx)
	}()
	t.Cleanup(func() { cancel(); <-done })
	return fx
}

// setFunction adds or replaces a function with the given SlimFaas/Scale annotation and one replica at each
// address.
func (f *fixture) setFunction(name, scaleAnnotation string, requestedReplicas int, replicas ...string) {
	wl := orchestrator.Workload{
		Key:             name,
		Name:            name,
		Namespace:       "d",
		Kind:            "Deployment",
		DesiredReplicas: requestedReplicas,
		Annotations: map[string]string{
			"SlimFaas/Function": "true", "SlimFaas/Scale": scaleAnnotation, "prometheus.io/scrape": "true",
			"prometheus.io/port": "9090",
		},
	}
	for i, address := range replicas {
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			f.t.Fatal(err)
		}
		number, err := strconv.ParseUint(port, 10, 16)
		if err != nil {
			f.t.Fatal(err)
		}
		wl.Replicas = append(wl.Replicas, orchestrator.Replica{
			Name:  fmt.Sprintf("%s-%d", name, i),
			Host:  host,
			Ports: []uint32{uint32(number)},
			Phase: orchestrator.Ready,
		})
	}
	f.workloads.WorkloadChanged(wl)
}

// waitForReading waits until the reading of a function's first trigger satisfies cond. It checks only when
// Triggers calls OnReadingsChanged, so it also verifies that notification.
func (f *fixture) waitForReading(name, description string, cond func(scale.TriggerReading) bool) scale.TriggerReading {
	f.t.Helper()
	deadline := time.After(testkit.Timeout(20 * time.Second))
	for {
		fn := f.workloads.Snapshot().Functions[name]
		r := f.triggers.Readings(time.Now(), name, fn.Spec.Scale)[0]
		if cond(r) {
			return r
		}
		select {
		case <-f.readingsChanged:
		case <-deadline:
			f.t.Fatalf("%s: timed out waiting for %q: %+v", name, description, r)
		}
	}
}

func startServer(t *testing.T, handler http.HandlerFunc) (address string) {
	listener, err := socket.Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: handler, ReadHeaderTimeout: testkit.Deadline}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	return listener.Addr().String()
}

func respondWith(text string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, text) }
}

const scrapeEverySecond = `"ScrapeIntervalMilliseconds":1000,`

func TestExpositionFormatEdgeCases(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		fx := newFixture(t, true)
		metricsText := "# a comment\r\nmetric_one +1.25 1731200000\r\n\n" +
			"metric_two{label=\"a\\\"}b\",zone=\"é\"} -2.5e1\nlast 1\n" +
			"last 2\nlast{a=\"b\"} NaN\nlast{a=\"c\"} +Inf\n"
		fx.setFunction("f",
			`{`+scrapeEverySecond+`"Triggers":[{"Threshold":1,"Query":"metric_one - metric_two{zone=\"é\"} + last"}]}`, 1,
			startServer(t, respondWith(metricsText)))
		fx.waitForReading("f", "1.25 + 25 + 2", func(r scale.TriggerReading) bool {
			return r.Value == 28.25 && r.IncompleteReason == ""
		})
		evaluate := func(query string, function string) (float64, error) {
			return fx.triggers.Evaluate(t.Context(), function, &wire.MetricsQuery{Query: query})
		}
		if value, err := evaluate("last", "f"); value != 2 || err != nil { // evaluated at the time of the newest sample
			t.Errorf("Evaluate(last) = %v, %v, want 2", value, err)
		}
		stats := fx.triggers.StoreStats()
		if stats.SeriesCount != 3 {
			t.Errorf("SeriesCount = %d, want 3", stats.SeriesCount)
		}
		if want := []string{"last", "metric_one", "metric_two"}; !slices.Equal(stats.MetricNames, want) {
			t.Errorf("MetricNames = %q, want %q", stats.MetricNames, want)
		}
	})
}

func TestEvaluateOneFunctionOrAll(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		fx := newFixture(t, true)
		for name, metricsText := range map[string]string{"api-a": "work 4\n", "api-b": "work 9\n"} {
			fx.setFunction(name, `{`+scrapeEverySecond+`"Triggers":[{"Query":"work","Threshold":1}]}`, 1,
				startServer(t, respondWith(metricsText)))
			fx.waitForReading(name, "its page is read", func(r scale.TriggerReading) bool { return r.Value > 0 })
		}
		for function, want := range map[string]float64{"": 13, "api-a": 4, "api-b": 9} {
			value, err := fx.triggers.Evaluate(t.Context(), function, &wire.MetricsQuery{Query: "sum(work)"})
			if value != want || err != nil {
				t.Errorf("the work of %q is %v %v, want %v", function, value, err, want)
			}
		}
		if value, err := fx.triggers.Evaluate(t.Context(), "api-c", &wire.MetricsQuery{Query: "sum(work)"}); err == nil {
			t.Errorf("a function without metrics has work: %v", value)
		}
	})
}

func TestReplicaMetricsAreSummed(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		fx := newFixture(t, true)
		serveMetrics := respondWith("# TYPE jobs gauge\njobs{kind=\"a\"} 4\nother 7\n")
		var secondFails atomic.Bool
		secondAddr := startServer(t, func(rw http.ResponseWriter, r *http.Request) {
			if secondFails.Load() {
				rw.WriteHeader(http.StatusInternalServerError)
				return
			}
			serveMetrics(rw, r)
		})
		fx.setFunction("f", `{`+scrapeEverySecond+`"Triggers":[{"Query":"sum(jobs)","Threshold":2}]}`, 2,
			startServer(t, serveMetrics), secondAddr)
		fx.waitForReading("f", "the sum of both", func(r scale.TriggerReading) bool {
			return r.Value == 8 && r.UnknownReason+r.IncompleteReason == ""
		})
		secondFails.Store(true)
		fx.waitForReading("f", "the failing replica is named", func(r scale.TriggerReading) bool {
			return r.UnknownReason == "" && strings.Contains(r.IncompleteReason, "cannot scrape f-1: it responded with 500")
		})
		fx.setFunction("f", `{`+scrapeEverySecond+`"Triggers":[{"Query":"sum(jobs)","Threshold":2}]}`, 0)
		fx.waitForReading("f", "a sleeping function has no value", func(r scale.TriggerReading) bool {
			return r.UnknownReason != ""
		})
	})
}

// This is the trigger from the demo of SlimFaas for .NET. It reads a built-in gauge.
func TestBuiltinQueueMetricTrigger(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		fx := newFixture(t, true)
		fx.builtin.Store(&triggers.BuiltinMetrics{QueuedCalls: 25})
		fx.setFunction("fibonacci1", `{`+scrapeEverySecond+`"Triggers":[{"MetricType":"Value","Threshold":10,
		"Query":"max_over_time(slimfaas_function_queue_ready_items{function=\"fibonacci1\"}[2s])"}]}`, 1)
		fx.waitForReading("fibonacci1", "it reads the queue", func(r scale.TriggerReading) bool {
			return r.Value == 25 && r.UnknownReason == ""
		})
		fx.waitForReading("fibonacci1", "its range is covered", func(r scale.TriggerReading) bool {
			return r.Value == 25 && r.IncompleteReason == ""
		})
	})
}

func TestUnreadableSourceOfSleepingFunctionIsReported(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		fx := newFixture(t, true)
		withoutNewline, failing := startServer(t, respondWith("lag 3")), startServer(t, http.NotFound)
		for name, c := range map[string]struct{ address, query, want string }{
			"quiet":    {withoutNewline, "sum(lag) > 5", ""},
			"new":      {withoutNewline, "rate(lag[1m])", ""},
			"misspelt": {withoutNewline, "sum(lga) > 5", "on the source kafka has no value"},
			"failing":  {failing, "sum(lag)", "cannot scrape the source kafka: it responded with 404"},
			"masked":   {failing, "sum(lag) or vector(0)", "cannot scrape the source kafka"},
		} {
			fx.setFunction(name, `{`+scrapeEverySecond+`"ScaleFromZero":true,"Sources":[{"Name":"kafka","Url":"http://`+
				c.address+`/x"}],"Triggers":[{"Query":"`+c.query+`","Threshold":10,"Source":"kafka"}]}`, 0)
			fx.waitForReading(name, "it is scraped", func(r scale.TriggerReading) bool {
				return !strings.Contains(r.UnknownReason, "yet")
			})
			got := strings.Join(fx.triggers.SourceWarnings(name), "\n")
			if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
				t.Errorf("%s: warnings = %q, want %q", name, got, c.want)
			}
		}
	})
}

func TestExternalSourceWakesAndIsIsolated(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		fx := newFixture(t, true)
		sourceAddr := startServer(t, respondWith("lag{topic=\"a\"} 12\nlag{topic=\"b\"} 30\n"))
		fx.setFunction("f",
			`{`+scrapeEverySecond+`"ScaleFromZero":true,"Sources":[{"Name":"kafka","Url":"http://`+sourceAddr+`/x"}],
		"Triggers":[{"Query":"lag","Threshold":10,"Source":"kafka"},{"Query":"lag","Threshold":10}]}`, 0)
		r := fx.waitForReading("f", "the lag of all topics", func(r scale.TriggerReading) bool {
			return r.Value == 42 && r.IncompleteReason == ""
		})
		rules := fx.workloads.Snapshot().Functions["f"].Spec.Scale
		if trigger, n := scale.TriggerDemand(rules, 0, []scale.TriggerReading{r}); n != 5 || trigger != "lag" {
			t.Errorf("%q asks for %d replicas, want 5", trigger, n)
		}
		if replicaReading := fx.triggers.Readings(time.Now(), "f", rules)[1]; replicaReading.UnknownReason == "" {
			t.Errorf("its own metrics are those of the source: %+v", replicaReading)
		}
	})
}

// Each bad function gets a reading that explains why it has no value, while a good function still gets one.
func TestBadMetricsAffectOnlyTheirFunction(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	fx := newFixture(t, true)
	const maxBytesPerScrape = 200 << 20
	var readTooMuch atomic.Bool
	badCases := map[string]struct {
		handler    http.HandlerFunc
		query      string
		wantReason string
	}{
		"a gigabyte": {func(rw http.ResponseWriter, _ *http.Request) {
			line := []byte(strings.Repeat("x", 1000) + " 1\n")
			for i := range 1 << 20 {
				if _, err := rw.Write(line); err != nil {
					return
				}
				if i*len(line) > maxBytesPerScrape {
					readTooMuch.Store(true)
				}
			}
		}, "m", "cannot scrape"},
		"an endless line": {respondWith("m{a=\"" + strings.Repeat("x", 1<<17) + "\"} 1\n"), "m",
			"a line of more than 65536 bytes"},
		"a redirect": {http.RedirectHandler("/elsewhere", http.StatusFound).ServeHTTP, "m",
			"redirects are not followed"},
		"a truncated response": {func(rw http.ResponseWriter, _ *http.Request) {
			rw.Header().Set("Content-Length", "100")
			fmt.Fprint(rw, "m 1\nm{a=\"b\"} 1")
		}, "m", "unexpected EOF"},
		"nonsense": {respondWith("m one\n"), "m", "cannot be parsed"},
		"too many series": {func(rw http.ResponseWriter, _ *http.Request) {
			writeSeries(rw, 10_001)
		}, "m", "more than 10000 of its series"},
		"it hangs": {func(_ http.ResponseWriter, r *http.Request) {
			<-r.Context().Done()
		}, "m", "timed out"},
		"an invalid query": {respondWith("m 1\n"), "sum(", "parse error"},
		"no such metric":   {respondWith("m 1\n"), "missing", "no data"},
		"division by zero": {respondWith("m 1\n"), "m / 0", ""},
	}
	i := 0
	names := map[string]string{}
	for caseName, c := range badCases {
		i++
		names[caseName] = fmt.Sprintf("bad-%d", i)
		fx.setFunction(names[caseName], `{`+scrapeEverySecond+`"Triggers":[{"Query":"`+c.query+`","Threshold":1}]}`, 1,
			startServer(t, c.handler))
	}
	fx.setFunction("good", `{`+scrapeEverySecond+`"Triggers":[{"Query":"2","Threshold":1,"MetricType":"Value"}]}`, 1,
		startServer(t, respondWith("")))
	goodReading := fx.waitForReading("good", "it has a value", func(r scale.TriggerReading) bool {
		return r.Value == 2 && r.UnknownReason == ""
	})
	var goodHistory scale.History
	if d := goodHistory.Decide(scale.Input{
		Now:             time.Now(),
		Rules:           fx.workloads.Snapshot().Functions["good"].Spec.Scale,
		CurrentReplicas: 1,
		Triggers:        []scale.TriggerReading{goodReading},
	}); d.Replicas != 2 {
		t.Errorf("the good function gets %d replicas, want 2: %+v", d.Replicas, d)
	}
	for caseName, c := range badCases {
		r := fx.waitForReading(names[caseName], caseName, func(r scale.TriggerReading) bool {
			return strings.Contains(r.UnknownReason, c.wantReason) || r.Value != 0
		})
		var history scale.History
		rules := fx.workloads.Snapshot().Functions[names[caseName]].Spec.Scale
		if d := history.Decide(scale.Input{
			Now:             time.Now(),
			Rules:           rules,
			CurrentReplicas: 7,
			Triggers:        []scale.TriggerReading{r},
		}); d.Replicas != 7 {
			t.Errorf("%s: 7 replicas become %d: %+v", caseName, d.Replicas, r)
		}
	}
	if readTooMuch.Load() {
		t.Errorf("more than %d bytes of the gigabyte were read", maxBytesPerScrape)
	}
}

func writeSeries(rw http.ResponseWriter, n int) {
	for i := range n {
		fmt.Fprintf(rw, "m{i=\"%d\"} 1\n", i)
	}
}

// All functions are due at the same moment, as they are after an election.
func TestConcurrentScrapesAreLimited(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		const functions, limit = 100, 32
		fx := newFixture(t, true)
		var startedScrapes, openScrapes, peak atomic.Int64
		release := make(chan struct{})
		replica := startServer(t, func(rw http.ResponseWriter, _ *http.Request) {
			defer openScrapes.Add(-1)
			for n := openScrapes.Add(1); ; {
				if old := peak.Load(); n <= old || peak.CompareAndSwap(old, n) {
					break
				}
			}
			if startedScrapes.Add(1) == limit {
				time.AfterFunc(300*time.Millisecond, func() { close(release) }) // time for excess scrapes to arrive
			}
			<-release
			fmt.Fprintln(rw, "m 1")
		})
		for i := range functions {
			fx.setFunction(fmt.Sprintf("f%d", i), `{"Triggers":[{"Query":"m","Threshold":1}]}`, 1, replica)
		}
		for i := range functions {
			fx.waitForReading(fmt.Sprintf("f%d", i), "it is read", func(r scale.TriggerReading) bool { return r.Value == 1 })
		}
		if n := peak.Load(); n != limit {
			t.Errorf("%d functions were read at one time, want %d", n, limit)
		}
	})
}

// In a cluster, loopback is the scaler's own machine, and link-local addresses expose cloud credentials.
func TestLoopbackIsNotScraped(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	fx := newFixture(t, false)
	localAddr := startServer(t, respondWith("m 1\n"))
	_, port, err := net.SplitHostPort(localAddr)
	if err != nil {
		t.Fatal(err)
	}
	for i, host := range []string{"127.0.0.1", "localhost", "0.0.0.0", "[::1]", "[::ffff:127.0.0.1]"} {
		name := fmt.Sprintf("f%d", i)
		fx.setFunction(name, `{`+scrapeEverySecond+`"Sources":[{"Name":"s","Url":"http://`+host+`:`+port+`/"}],
			"Triggers":[{"Query":"m","Threshold":1,"Source":"s"}]}`, 1)
		fx.waitForReading(name, host, func(r scale.TriggerReading) bool {
			return strings.Contains(r.UnknownReason, "refusing to scrape")
		})
	}
}
