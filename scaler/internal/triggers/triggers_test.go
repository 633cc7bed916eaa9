package triggers_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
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
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// world is a scaler's view of functions whose replicas are servers of this test.
type world struct {
	t        *testing.T
	view     *workload.Set
	triggers *triggers.Triggers
	known    atomic.Pointer[triggers.BuiltinMetrics]
	news     notify.Signal
}

func newWorld(t *testing.T, local bool) *world {
	w := &world{t: t, view: workload.New(time.Now, slog.New(slog.DiscardHandler)), news: notify.New()}
	w.known.Store(&triggers.BuiltinMetrics{})
	w.triggers = triggers.New(triggers.Options{
		Workloads: w.view, Local: local, BuiltinMetrics: func(string) triggers.BuiltinMetrics { return *w.known.Load() }, Changed: w.news.Send,
	})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		w.triggers.Run(ctx)
	}()
	t.Cleanup(func() { cancel(); <-ended })
	return w
}

// function states a function with a rule for its scale, and a replica at each address.
func (w *world) function(name, scaling string, wanted int, replicas ...string) {
	one := orchestrator.Workload{Key: name, Name: name, Namespace: "d", Kind: "Deployment", Wanted: wanted, Annotations: map[string]string{
		"SlimFaas/Function": "true", "SlimFaas/Scale": scaling, "prometheus.io/scrape": "true", "prometheus.io/port": "9090",
	}}
	for i, address := range replicas {
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			w.t.Fatal(err)
		}
		number, err := strconv.ParseUint(port, 10, 16)
		if err != nil {
			w.t.Fatal(err)
		}
		one.Replicas = append(one.Replicas, orchestrator.Replica{
			Name: fmt.Sprintf("%s-%d", name, i), Host: host, Ports: []uint32{uint32(number)}, Phase: orchestrator.Ready,
		})
	}
	w.view.Workload(one)
}

// until waits until the first trigger of a function reads as it should.
func (w *world) until(name, what string, fits func(scale.Reading) bool) scale.Reading {
	w.t.Helper()
	deadline := time.After(20 * time.Second)
	for {
		one := w.view.View().Functions[name]
		r := w.triggers.Readings(time.Now(), name, one.Spec.Scale)[0]
		if fits(r) {
			return r
		}
		select {
		case <-w.news:
		case <-deadline:
			w.t.Fatalf("%s: %s is not so: %+v", name, what, r)
		}
	}
}

func serve(t *testing.T, answer http.HandlerFunc) (address string) {
	server := httptest.NewServer(answer)
	t.Cleanup(server.Close)
	return strings.TrimPrefix(server.URL, "http://")
}

func says(text string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, text) }
}

const everySecond = `"ScrapeIntervalMilliseconds":1000,`

// TestPagesAsProgramsWriteThem has upstream's case L5.
func TestPagesAsProgramsWriteThem(t *testing.T) {
	t.Parallel()
	w := newWorld(t, true)
	page := "# a comment\r\nmetric_one +1.25 1731200000\r\n\nmetric_two{label=\"a\\\"}b\",zone=\"é\"} -2.5e1\nlast 1\nlast 2\nlast{a=\"b\"} NaN\nlast{a=\"c\"} +Inf\n"
	w.function("f", `{`+everySecond+`"Triggers":[{"Threshold":1,"Query":"metric_one - metric_two{zone=\"é\"} + last"}]}`, 1, serve(t, says(page)))
	w.until("f", "1.25 + 25 + 2", func(r scale.Reading) bool { return r.Value == 28.25 && r.Partial == "" })
	ask := func(query string, function string) (float64, error) {
		return w.triggers.Evaluate(t.Context(), function, &wire.MetricsQuery{Query: query})
	}
	if value, err := ask("last", "f"); value != 2 || err != nil { // K18: at the newest sample
		t.Errorf("last is %v %v", value, err)
	}
	if kept := w.triggers.StoreStats(); kept.Series != 3 || !slices.Equal(kept.Names, []string{"last", "metric_one", "metric_two"}) {
		t.Errorf("%+v", kept)
	}
}

// TestAnOperatorAsksOneFunctionOrAll has upstream's case K17.
func TestAnOperatorAsksOneFunctionOrAll(t *testing.T) {
	t.Parallel()
	w := newWorld(t, true)
	for name, page := range map[string]string{"api-a": "work 4\n", "api-b": "work 9\n"} {
		w.function(name, `{`+everySecond+`"Triggers":[{"Query":"work","Threshold":1}]}`, 1, serve(t, says(page)))
		w.until(name, "its page is read", func(r scale.Reading) bool { return r.Value > 0 })
	}
	for function, want := range map[string]float64{"": 13, "api-a": 4, "api-b": 9} {
		if value, err := w.triggers.Evaluate(t.Context(), function, &wire.MetricsQuery{Query: "sum(work)"}); value != want || err != nil {
			t.Errorf("the work of %q is %v %v, want %v", function, value, err, want)
		}
	}
	if value, err := w.triggers.Evaluate(t.Context(), "api-c", &wire.MetricsQuery{Query: "sum(work)"}); err == nil {
		t.Errorf("a function without metrics has work: %v", value)
	}
}

func TestReplicasAreAskedAndAddUp(t *testing.T) {
	t.Parallel()
	w := newWorld(t, true)
	good := says("# TYPE jobs gauge\njobs{kind=\"a\"} 4\nother 7\n")
	var broken atomic.Bool
	second := serve(t, func(rw http.ResponseWriter, r *http.Request) {
		if broken.Load() {
			rw.WriteHeader(http.StatusInternalServerError)
			return
		}
		good(rw, r)
	})
	w.function("f", `{`+everySecond+`"Triggers":[{"Query":"sum(jobs)","Threshold":2}]}`, 2, serve(t, good), second)
	w.until("f", "the sum of both", func(r scale.Reading) bool { return r.Value == 8 && r.Unknown+r.Partial == "" })
	broken.Store(true)
	w.until("f", "one is missing, and named", func(r scale.Reading) bool {
		return r.Unknown == "" && strings.Contains(r.Partial, "f-1 does not say its metrics: it answers 500")
	})
	w.function("f", `{`+everySecond+`"Triggers":[{"Query":"sum(jobs)","Threshold":2}]}`, 0)
	w.until("f", "nothing is known of one that sleeps", func(r scale.Reading) bool { return r.Unknown != "" })
}

// TestTheTriggerOfUpstreamsDemoWorks: it reads a gauge that upstream never shows to it.
func TestTheTriggerOfUpstreamsDemoWorks(t *testing.T) {
	t.Parallel()
	w := newWorld(t, true)
	w.known.Store(&triggers.BuiltinMetrics{Ready: 25})
	w.function("fibonacci1", `{`+everySecond+`"Triggers":[{"MetricType":"Value","Threshold":10,
		"Query":"max_over_time(slimfaas_function_queue_ready_items{function=\"fibonacci1\"}[2s])"}]}`, 1)
	w.until("fibonacci1", "it reads the queue", func(r scale.Reading) bool { return r.Value == 25 && r.Unknown == "" })
	w.until("fibonacci1", "its range is covered", func(r scale.Reading) bool { return r.Value == 25 && r.Partial == "" })
}

func TestASourceWakesAndIsNotOneOfItsReplicas(t *testing.T) {
	t.Parallel()
	w := newWorld(t, true)
	lag := serve(t, says("lag{topic=\"a\"} 12\nlag{topic=\"b\"} 30\n"))
	w.function("f", `{`+everySecond+`"ScaleFromZero":true,"Sources":[{"Name":"kafka","Url":"http://`+lag+`/x"}],
		"Triggers":[{"Query":"lag","Threshold":10,"Source":"kafka"},{"Query":"lag","Threshold":10}]}`, 0)
	r := w.until("f", "the lag of all topics", func(r scale.Reading) bool { return r.Value == 42 && r.Partial == "" })
	one := w.view.View().Functions["f"].Spec.Scale
	if by, n := scale.TriggerDemand(one, 0, []scale.Reading{r}); n != 5 || by != "lag" {
		t.Errorf("%q asks for %d replicas, want 5", by, n)
	}
	if own := w.triggers.Readings(time.Now(), "f", one)[1]; own.Unknown == "" {
		t.Errorf("its own metrics are those of the source: %+v", own)
	}
}

// TestBadMetricsCostTheirFunctionOnly: each of these has no value and says why, and the good function beside them has one.
func TestBadMetricsCostTheirFunctionOnly(t *testing.T) {
	t.Parallel()
	w := newWorld(t, true)
	var sent atomic.Int64
	bad := map[string]struct {
		answer http.HandlerFunc
		query  string
		want   string
	}{
		"a gigabyte": {func(rw http.ResponseWriter, _ *http.Request) {
			line := []byte(strings.Repeat("x", 1000) + " 1\n")
			for range 1 << 20 {
				n, err := rw.Write(line)
				sent.Add(int64(n))
				if err != nil {
					return
				}
			}
		}, "m", "does not say its metrics"},
		"an endless line":       {says("m{a=\"" + strings.Repeat("x", 1<<17) + "\"} 1\n"), "m", "a line of more than 65536 bytes"},
		"a redirect":            {http.RedirectHandler("http://169.254.169.254/", http.StatusFound).ServeHTTP, "m", "redirects are not followed"},
		"half an answer":        {says("m 1\nm{a=\"b\"} 1"), "m", "ends in the middle"},
		"nonsense":              {says("m one\n"), "m", "cannot be read"},
		"too many series":       {func(rw http.ResponseWriter, _ *http.Request) { many(rw, 10_001) }, "m", "more than 10000 of its series"},
		"it hangs":              {func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }, "m", "did not answer in time"},
		"a query without sense": {says("m 1\n"), "sum(", "parse error"},
		"no such metric":        {says("m 1\n"), "missing", "no data"},
		"division by zero":      {says("m 1\n"), "m / 0", ""},
	}
	i := 0
	names := map[string]string{}
	for what, one := range bad {
		i++
		names[what] = fmt.Sprintf("bad-%d", i)
		w.function(names[what], `{`+everySecond+`"Triggers":[{"Query":"`+one.query+`","Threshold":1}]}`, 1, serve(t, one.answer))
	}
	w.function("good", `{`+everySecond+`"Triggers":[{"Query":"2","Threshold":1,"MetricType":"Value"}]}`, 1, serve(t, says("")))
	two := w.until("good", "it has a value", func(r scale.Reading) bool { return r.Value == 2 && r.Unknown == "" })
	var good scale.History // I7
	if d := good.Decide(scale.Input{Now: time.Now(), Scale: w.view.View().Functions["good"].Spec.Scale, Current: 1, Triggers: []scale.Reading{two}}); d.Replicas != 2 {
		t.Errorf("the good function gets %d replicas, want 2: %+v", d.Replicas, d)
	}
	for what, one := range bad {
		r := w.until(names[what], what, func(r scale.Reading) bool { return strings.Contains(r.Unknown, one.want) || r.Value != 0 })
		var history scale.History
		rules := w.view.View().Functions[names[what]].Spec.Scale
		if d := history.Decide(scale.Input{Now: time.Now(), Scale: rules, Current: 7, Triggers: []scale.Reading{r}}); d.Replicas != 7 {
			t.Errorf("%s: 7 replicas become %d: %+v", what, d.Replicas, r)
		}
	}
	if n := sent.Load(); n > 200<<20 {
		t.Errorf("%d bytes of the gigabyte were read", n)
	}
}

func many(rw http.ResponseWriter, n int) {
	for i := range n {
		fmt.Fprintf(rw, "m{i=\"%d\"} 1\n", i)
	}
}

// TestManyFunctionsAreNotReadAtOneTime: all are due at the same moment, as they are after an election.
func TestManyFunctionsAreNotReadAtOneTime(t *testing.T) {
	t.Parallel()
	const functions, atOnce = 100, 32
	w := newWorld(t, true)
	var begun, open, most atomic.Int64
	together := make(chan struct{})
	replica := serve(t, func(rw http.ResponseWriter, _ *http.Request) {
		defer open.Add(-1)
		for n := open.Add(1); ; {
			if old := most.Load(); n <= old || most.CompareAndSwap(old, n) {
				break
			}
		}
		if begun.Add(1) == atOnce {
			time.AfterFunc(300*time.Millisecond, func() { close(together) }) // in which others would come, too
		}
		<-together
		fmt.Fprintln(rw, "m 1")
	})
	for i := range functions {
		w.function(fmt.Sprintf("f%d", i), `{"Triggers":[{"Query":"m","Threshold":1}]}`, 1, replica)
	}
	for i := range functions {
		w.until(fmt.Sprintf("f%d", i), "it is read", func(r scale.Reading) bool { return r.Value == 1 })
	}
	if n := most.Load(); n != atOnce {
		t.Errorf("%d functions were read at one time, want %d", n, atOnce)
	}
}

// TestAddressesThatAreNotAsked: loopback is the scaler's own machine in a cluster, and link-local ones have the keys of clouds.
func TestAddressesThatAreNotAsked(t *testing.T) {
	t.Parallel()
	w := newWorld(t, false)
	here := serve(t, says("m 1\n"))
	_, port, err := net.SplitHostPort(here)
	if err != nil {
		t.Fatal(err)
	}
	for i, host := range []string{"127.0.0.1", "localhost", "0.0.0.0", "[::1]", "[::ffff:127.0.0.1]", "169.254.169.254", "[fe80::1]"} {
		name := fmt.Sprintf("f%d", i)
		w.function(name, `{`+everySecond+`"Sources":[{"Name":"s","Url":"http://`+host+`:`+port+`/"}],
			"Triggers":[{"Query":"m","Threshold":1,"Source":"s"}]}`, 1)
		w.until(name, host, func(r scale.Reading) bool { return strings.Contains(r.Unknown, "metrics are not read from") })
	}
}
