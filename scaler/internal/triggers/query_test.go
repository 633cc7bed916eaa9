package triggers

import (
	"errors"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/prometheus/model/labels"
)

// storeOf builds a store from lines such as `m{job="a"} 100:10 160:40`: a series followed by second:value
// pairs.
func storeOf(t *testing.T, lines ...string) *store {
	t.Helper()
	s := newStore(&atomic.Int64{})
	for i, line := range lines {
		text, points, _ := strings.Cut(line, "} ")
		l, err := queryParser.ParseMetric(text + "}")
		if err != nil {
			t.Fatal(err)
		}
		l = labels.NewBuilder(l).Set("pod", string(rune('a'+i))).Labels()
		for field := range strings.FieldsSeq(points) {
			second, value, _ := strings.Cut(field, ":")
			samples := []sample{{key: line, labels: func() labels.Labels { return l }, value: parseNumber(t, value)}}
			if err := s.add(string(rune('a'+i)), time.Unix(int64(parseNumber(t, second)), 0), time.Hour, samples); err != nil {
				t.Fatal(err)
			}
		}
	}
	return s
}

func parseNumber(t *testing.T, text string) float64 {
	t.Helper()
	expr, err := queryParser.ParseExpr(text)
	if err != nil {
		t.Fatal(err)
	}
	q := &query{text: expr.String()}
	value, err := q.evaluate(t.Context(), storeSet{newNonEmptyStore()}, time.Second, time.Unix(0, 0))
	if err != nil {
		t.Fatal(err)
	}
	return value
}

func newNonEmptyStore() *store { return &store{series: map[string]*series{"x": {}}} }

// A series that is missing from the latest scrape must not count, for example after a label value has
// changed.
func TestVanishedSeriesIsStale(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { // queryTimeout must not expire
		s := newStore(&atomic.Int64{})
		scrape := func(second int64, worker string, jobs float64) {
			samples := []sample{
				{
					key: worker, value: jobs,
					labels: func() labels.Labels { return labels.FromStrings("__name__", "jobs_open", "worker", worker) },
				},
			}
			if err := s.add("pod", time.Unix(second, 0), time.Hour, samples); err != nil {
				t.Fatal(err)
			}
		}
		sum := func(second int64) float64 {
			got, err := (&query{text: "sum(jobs_open)"}).evaluate(t.Context(), storeSet{s}, time.Minute, time.Unix(second, 0))
			if err != nil {
				t.Fatal(err)
			}
			return got
		}
		scrape(100, "a", 10)
		scrape(105, "b", 10)
		if got := sum(106); got != 10 {
			t.Errorf("%v jobs are open, want the 10 of the newest scrape", got)
		}
		scrape(110, "a", 3) // series a reappears
		if got := sum(111); got != 3 {
			t.Errorf("%v jobs are open, want 3", got)
		}
	})
}

// The cases come from the guide of SlimFaas for .NET and, if they have a number such as K5, from its tests.
func TestQueriesMatchSlimFaasDotNet(t *testing.T) {
	t.Parallel()
	counters := []string{`m{job="a"} 100:10 160:40`, `m{job="a"} 100:4 160:10`}
	resetCounters := []string{`m{job="a"} 100:50 160:10`, `m{job="a"} 100:20 160:38`}
	gauges := []string{`m{job="a"} 100:9`, `m{job="b"} 120:4`}
	for name, tt := range map[string]struct {
		series     []string
		query      string
		evalSecond int64
		want       float64 // NaN: no data
	}{
		"K1, product first":             {gauges, `1 + 2 * 3`, 120, 7},
		"K1, parentheses":               {gauges, `(1 + 2) * 3`, 120, 9},
		"K1, quotient":                  {gauges, `10 / 2 + 5`, 120, 10},
		"K1, quotient with parentheses": {gauges, `10 / (2 + 3)`, 120, 2},
		"K2, division by zero":          {gauges, `1 / 0`, 120, math.Inf(1)},
		"K2, zero divided by zero":      {gauges, `0 / 0`, 120, math.NaN()},
		"K3, no series needed":          {nil, `1 + 1`, 120, 2},
		"K5, sum of rates":              {counters, `sum(rate(m{job="a"}[1m]))`, 160, 0.6},
		"K5, without sum":               {counters, `rate(m{job="a"}[1m])`, 160, 0.6},
		"K6, counter reset":             {resetCounters, `sum(rate(m[1m]))`, 160, 28.0 / 60},
		"K7, average skips a series with one sample": {append([]string{`m{job="b"} 130:9`}, resetCounters...),
			`avg(rate(m[1m]))`, 160, 14.0 / 60},
		"K9, a regexp is anchored": {[]string{
			`m{job="web"} 100:1`, `m{job="web-api"} 100:2`, `m{job="db"} 100:4`,
		}, `sum(m{job=~"web"})`, 100, 1},
		"K9, a regexp matches a prefix": {[]string{
			`m{job="web"} 100:1`, `m{job="web-api"} 100:2`, `m{job="db"} 100:4`,
		}, `sum(m{job=~"web.*"})`, 100, 3},
		"K12, min": {[]string{`m{le=".5"} 100:.5`, `m{le="1"} 100:1`, `m{le="1.5"} 100:1.5`}, `min(m)`, 100, .5},
		"K12, max by": {[]string{
			`m{le=".5"} 100:.5`, `m{le="1"} 100:1`, `m{le="1.5"} 100:1.5`,
		}, `max by (le) (m)`, 100, 3},
		"K10, both series are recent":                {gauges, `m`, 129, 13},
		"K10, one series is older than the lookback": {gauges, `m`, 131, 4},
		"K13, histogram with only +Inf": {[]string{`b{le="+Inf"} 100:0 160:9`},
			`histogram_quantile(0.9, sum by (le) (rate(b[1m])))`,
			160, math.NaN()},
		"K14, an hour":      {[]string{`m{a="b"} 0:0 3600:3600`}, `rate(m[1h])`, 3600, 1},
		"K14, in seconds":   {[]string{`m{a="b"} 0:0 3600:3600`}, `rate(m[3600s])`, 3600, 1},
		"K14, half an hour": {[]string{`m{a="b"} 0:0 3600:3600`}, `rate(m[30m])`, 3600, math.NaN()},
		"max_over_time takes the maximum of all series": {gauges, `max_over_time(m[30s])`, 129, 9},
		"each operand is summed first": {[]string{
			`a{p="1"} 100:1`, `a{p="2"} 100:1`, `b{p="1"} 100:1`, `b{p="2"} 100:19`,
		}, `a / b`, 100, 0.1},
		"operands are not summed first with on()": {[]string{
			`a{p="1"} 100:1`, `a{p="2"} 100:2`, `b{p="1"} 100:1`, `b{p="2"} 100:4`,
		}, `a / on(p) b`, 100, 1.5},
		"${app}": {[]string{`m{app="shop"} 100:3`, `m{app="other"} 100:4`}, `sum(m{app="${app}"})`, 100, 3},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { // queryTimeout must not expire
				q, err := compileQuery(tt.query, "shop", "default")
				if err != nil {
					t.Fatal(err)
				}
				value, err := q.evaluate(t.Context(), storeSet{storeOf(t, tt.series...)}, 10*time.Second,
					time.Unix(tt.evalSecond, 0))
				if errors.Is(err, errNoData) {
					value = math.NaN()
				} else if err != nil {
					t.Fatal(err)
				}
				if diff := math.Abs(value - tt.want); diff > 1e-6 || math.IsNaN(value) != math.IsNaN(tt.want) {
					t.Errorf("%s is %v, want %v (as %s)", tt.query, value, tt.want, q.text)
				}
			})
		})
	}
}

func TestFalseComparisonIsZeroOnlyIfItsOperandsHaveValues(t *testing.T) {
	t.Parallel()
	unknown := math.NaN()
	for text, want := range map[string]float64{
		`sum(lag) > 1`:                3,
		`sum(lag) > 5`:                0,
		`((5 < lag))`:                 0,
		`sum(lag) > sum(limit)`:       0,
		`lag > on() group_left limit`: 0,
		`sum(missing) > 5`:            unknown,
		`sum(lag) > sum(missing)`:     unknown,
		`sum(lag) > scalar(missing)`:  unknown,
		`lag > limit`:                 unknown, // their labels differ
		`sum(lag) * 0 / 0 > 5`:        unknown,
		`sum(lag) and sum(missing)`:   unknown,
		`sum(lag > 5)`:                unknown,
	} {
		synctest.Test(t, func(t *testing.T) { // queryTimeout must not expire
			q, err := compileQuery(text, "shop", "default")
			if err != nil {
				t.Fatal(err)
			}
			stores := storeSet{storeOf(t, `lag{topic="a"} 100:3`, `limit{kind="soft"} 100:10`)}
			got, err := q.evaluate(t.Context(), stores, 10*time.Second, time.Unix(100, 0))
			if math.IsNaN(want) && !errors.Is(err, errNoData) {
				t.Errorf("%s = %v, %v, want no data", text, got, err)
			}
			if !math.IsNaN(want) && (err != nil || got != want) {
				t.Errorf("%s = %v, %v, want %v", text, got, err, want)
			}
		})
	}
}

// These queries are also rejected by SlimFaas for .NET. Valid PromQL that it rejects is accepted here.
func TestInvalidQueryErrors(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		``: "empty", `sum(rate(x[1m])))`: "unexpected", `sum(rate(x[1m])`: "unclosed", `rate(x[1m]) +`: "unexpected end",
		`x{a="b`:      "unterminated",
		`rate(x[1x])`: "duration", `rate(x[])`: "duration", `x[1m]`: "wrap a range in a function",
		`max(a, b)`:   "one trigger for each",
		`rate(x[2d])`: "but the maximum is", `rate(x)`: "range vector",
	} {
		if _, err := compileQuery(text, "f", "d"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want … %s …", text, err, want)
		}
	}
	for _, text := range []string{`rate(x[1d])`, `x{a!="b"}`, `-1`, `{job="a"}`} {
		if _, err := compileQuery(text, "f", "d"); err != nil {
			t.Errorf("compileQuery(%q) failed: %v", text, err)
		}
	}
}

func TestExpensiveQueryIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newStore(&atomic.Int64{})
		for i := range 2000 {
			l := labels.FromStrings(metricNameLabel, "m", "pod", time.Duration(i).String())
			stored := &series{labels: l}
			for second := range 360 {
				stored.points = append(stored.points, point{int64(second) * 1000, 1})
			}
			s.series[l.String()] = stored
		}
		q, err := compileQuery(`sum(rate(m[1h]))`, "f", "d")
		if err != nil {
			t.Fatal(err)
		}
		_, err = q.evaluate(t.Context(), storeSet{s}, time.Second, time.Unix(360, 0))
		if err == nil || !strings.Contains(err.Error(), "shorter range") {
			t.Errorf("evaluate() error = %v, want advice to use a shorter range", err)
		}
	})
}

type endlessReader struct{ line string }

func (e endlessReader) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = e.line[i%len(e.line)]
	}
	return len(p), nil
}

func TestScrapeSizeIsLimited(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{"m 1\n": "larger than 8388608 bytes", "m": "a line of more than 65536 bytes"} {
		if _, err := (selectors{}).filterLines(endlessReader{line}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", line, err, want)
		}
	}
}

func TestComputedDurationsAreRefused(t *testing.T) {
	t.Parallel()
	for text, wantRefusal := range map[string]bool{
		"count_over_time(m[30s*2])":              true,
		"max_over_time(m[100h*2])":               true,
		"m offset (1m+1s)":                       true,
		"max_over_time(m[2*1m:5s])":              true,
		"max_over_time(m[1m:2*5s])":              true,
		"max_over_time(m[1m:5s] offset (1m+1s))": true,
		"count_over_time(m[1m30s])":              false,
		"count_over_time(m[90])":                 false,
		"m offset 2s * 2":                        false, // the value is multiplied
		"m offset -1s + 1":                       false,
	} {
		_, err := compileQuery(text, "f", "ns")
		if wantRefusal && (err == nil || !strings.Contains(err.Error(), "write it as one duration")) {
			t.Errorf("compileQuery(%q) = %v, want it to ask for one duration", text, err)
		}
		if !wantRefusal && err != nil {
			t.Errorf("compileQuery(%q) = %v, want no error", text, err)
		}
	}
}
