package web

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/heapprofiler"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/cdproto/tracing"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// The dashboard's performance limits while it receives 200 updates of functions per second.
const (
	maxTaskCPU        = 50 * time.Millisecond // CPU time of one main-thread task; raised on slow machines
	maxBytesPerSecond = 30_000
)

// TestManyFunctions checks that with 2,000 functions the dashboard renders as soon as a static table does,
// stays responsive during updates and does not leak memory. CI uses fewer functions and less time, and skips
// the static table.
func TestManyFunctions(t *testing.T) {
	testkit.SkipIfShort(t)
	b := startBrowser(t)
	functions, window, isFullRun := 500, 5*time.Second, os.Getenv("SLIMFAAS_FULL") != ""
	if isFullRun {
		functions = 2000
		window = time.Minute
	}
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	var manifest strings.Builder
	for i := range functions {
		fmt.Fprintf(&manifest, "  f-%04d: {debugUrl: %q, annotations: {SlimFaas/Function: \"true\"}}\n", i, server.URL)
	}
	c := cluster.Start(t, cluster.Options{
		Queues:    1,
		Functions: manifest.String(),
		Env:       []string{"EDGE_PUBLIC_ADDRESS=", "LOG_LEVEL=warn"},
	})
	edge := dashboardURL(c, 0)
	for i := range 4 {
		go callRoundRobin(t, c, i*functions/4, functions)
	}
	stream := countStream(t, edge)

	if isFullRun {
		table := serveStaticTable(t, edge, functions)
		var dashboardMs, staticMs []float64
		for range 9 { // alternate, so that background load affects both
			dashboardMs, staticMs = append(dashboardMs, timeToFirstRowsMs(b, edge)), append(staticMs,
				timeToFirstRowsMs(b, table))
		}
		slices.Sort(dashboardMs)
		slices.Sort(staticMs)
		t.Logf("first rows after %.0f ms, those of a static table after %.0f ms", dashboardMs, staticMs)
		if dashboardMs[len(dashboardMs)/2] > staticMs[len(staticMs)/2] {
			t.Errorf("the first rows come later than those of a static table: %.0f ms, %.0f ms",
				dashboardMs[len(dashboardMs)/2], staticMs[len(staticMs)/2])
		}
	}

	p := b.newTab()
	longest := startTrace(p)
	p.runActions("opening the page", chromedp.Navigate(edge))
	p.waitFor("the first rows are there", "document.querySelectorAll('[data-name]').length >= 50")
	changes, bytes := stream.changes.Load(), stream.bytes.Load()
	pause(window)
	changes, bytes = stream.changes.Load()-changes, stream.bytes.Load()-bytes
	p.pressKeys("/f-01")
	p.waitFor("some are found", "document.querySelector('[data-name]').dataset.name === 'f-0100'")
	p.pressKeys(kb.Escape)
	lastFunction := fmt.Sprintf("f-%04d", functions-1)
	p.waitFor("the end of the table is there",
		"scrollTo(0, 1e9), document.querySelector('[data-name="+lastFunction+"]') !== null")
	pause(window)
	longestTaskCPU, breakdown := longest()
	referenceTableTime := timeReferenceTable(b)
	t.Logf("the longest task took %v, a plain table %v: %s", longestTaskCPU, referenceTableTime, breakdown)
	testkit.CheckDuration(t, "longest task of the main thread", longestTaskCPU, max(maxTaskCPU, 3*referenceTableTime))
	changesPerSecond, bytesAt200Changes := float64(changes)/window.Seconds(), 200*float64(bytes)/max(1, float64(changes))
	t.Logf("%.0f changes/s, %.0f bytes/s at 200", changesPerSecond, bytesAt200Changes)
	if changesPerSecond < 50 || bytesAt200Changes > maxBytesPerSecond {
		t.Errorf("%.0f changes/s, which would be %.0f bytes/s if they were 200", changesPerSecond, bytesAt200Changes)
	}

	heapBefore := liveHeapBytes(p)
	pause(4 * window)
	heapAfter := liveHeapBytes(p)
	t.Logf("the heap has %.0f KB, and later %.0f KB", heapBefore/1e3, heapAfter/1e3)
	if isFullRun && heapAfter > heapBefore*1.1 {
		t.Errorf("the page grows: its heap has %.0f KB, and later %.0f KB", heapBefore/1e3, heapAfter/1e3)
	}
	checkDetailsStayOpen(b, p, edge, lastFunction)
}

// checkDetailsStayOpen checks that the details of a function far down the table stay in view and keep their
// input while other rows are reordered.
func checkDetailsStayOpen(b browser, p tab, edge, function string) {
	b.t.Helper()
	const jsDetailsInViewport = "(({ top, bottom }) => bottom > 0 && top < " +
		"innerHeight)(document.querySelector('section').getBoundingClientRect())"
	p.waitFor("its link is there", "document.querySelector('[data-name="+function+"]').click(), true")
	p.waitFor("it opens in the window",
		"document.querySelector('section')?.ariaLabel === "+jsString(function)+" && "+jsDetailsInViewport)
	p.waitFor("a field has the focus",
		"document.querySelector('[name=path]').focus(), document.querySelector('[name=path]').select(), true")
	p.pressKeys("typed")
	p.waitFor("the busiest come first", "location.hash += '&sort=calls', true")
	jsRowOrder := "[...document.querySelectorAll('[data-name]')].slice(0, 9).map((a) => a.dataset.name).join()"
	p.waitFor("the order is known", "(window.order = "+jsRowOrder+") !== ''")
	for range 5 {
		p.waitFor("others change their places", "window.order !== "+jsRowOrder+" && (window.order = "+jsRowOrder+") !== ''")
	}
	p.waitFor("what was typed is there, with the focus",
		"document.activeElement.name === 'path' && document.activeElement.value === 'typed' && "+jsDetailsInViewport)

	other := b.newTab()
	defer other.close()
	other.runActions("opening its address", chromedp.Navigate(edge+"/#f="+function))
	other.waitFor("the address leads to it", "document.querySelector('section') !== null && "+jsDetailsInViewport)
}

// callRoundRobin calls the functions in turn, 30 per second, until the test ends.
func callRoundRobin(t *testing.T, c *cluster.Cluster, firstIndex, functions int) {
	tick := time.NewTicker(time.Second / 30)
	defer tick.Stop()
	for i := firstIndex; ; i++ {
		select {
		case <-t.Context().Done():
			return
		case <-tick.C:
			_, _, _ = c.Get(0, fmt.Sprintf("/function/f-%04d/", i%functions)) // the test checks the resulting change rate
		}
	}
}

// streamCounter counts the bytes and function changes in an edge's /live stream.
type streamCounter struct{ bytes, changes atomic.Int64 }

func countStream(t *testing.T, edge string) *streamCounter {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, edge+"/live", http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultTransport.RoundTrip(request)
	if err != nil {
		t.Fatal(err)
	}
	counter := &streamCounter{}
	go func() {
		defer resp.Body.Close()
		for lines := bufio.NewReader(resp.Body); ; {
			line, err := lines.ReadBytes('\n')
			if err != nil {
				return
			}
			counter.bytes.Add(int64(len(line)))
			var change struct{ Functions []json.RawMessage }
			if data, ok := strings.CutPrefix(string(line), "data: "); ok && json.Unmarshal([]byte(data), &change) == nil {
				counter.changes.Add(int64(len(change.Functions)))
			}
		}
	}()
	return counter
}

// serveStaticTable serves the function table as static HTML with the dashboard's stylesheet and returns its
// URL.
func serveStaticTable(t *testing.T, edge string, functions int) string {
	t.Helper()
	resp, err := cluster.Client.Get(edge + "/front/style.css")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	style, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	var table strings.Builder
	table.WriteString(
		`<!doctype html><html lang="en"><meta charset="utf-8"><title>Static</title><link rel="stylesheet" href="style.css">` +
			`<table class="functions"><tbody>`)
	for i := range functions {
		fmt.Fprintf(&table,
			`<tr class="ready"><th scope="row"><a href="#f=f-%04[1]d">f-%04[1]d</a></th><td class="state"><i></i>Ready</td>`+
				`<td class="why">recently active</td><td class="figure">1</td><td class="figure"></td><td class="figure">0.2</td>`+
				`<td class="figure"></td><td class="figure"></td><td class="url"><a href="/">Open</a></td></tr>`, i)
	}
	table.WriteString("</table>")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/style.css" {
			w.Header().Set("Content-Type", "text/css")
			_, _ = w.Write(style)
			return
		}
		w.Header().Set("Content-Type", "text/html")
		_, _ = io.WriteString(w, table.String())
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// timeReferenceTable returns how long the browser takes to build and lay out 100 table rows, as a measure of
// the machine's speed.
func timeReferenceTable(b browser) time.Duration {
	b.t.Helper()
	const jsTimeTable = `(() => {
		let best = Infinity;
		for (let n = 0; n < 20; n++) { // the shortest time is the one in which the machine did nothing else
			const start = performance.now();
			const table = document.createElement('table');
			for (let row = 0; row < 100; row++) {
				const tr = table.insertRow();
				for (let cell = 0; cell < 8; cell++) tr.insertCell().textContent = "cell " + cell + " of row " + row;
			}
			document.body.append(table);
			table.getBoundingClientRect();
			best = Math.min(best, performance.now() - start);
			table.remove();
		}
		return best;
	})()`
	p := b.newTab()
	defer p.close()
	p.runActions("opening a blank page", chromedp.Navigate("about:blank"))
	ms, err := evaluate[float64](p, jsTimeTable)
	if err != nil {
		b.t.Fatal(err)
	}
	return time.Duration(ms * float64(time.Millisecond))
}

// timeToFirstRowsMs returns how long a new tab takes to show the first table rows.
func timeToFirstRowsMs(b browser, address string) float64 {
	b.t.Helper()
	const script = `(function look() {
		if (document.querySelector('tbody tr')) requestAnimationFrame(() => setTimeout(() => {
			window.rows = performance.now()
		}));
		else requestAnimationFrame(look);
	})()`
	p := b.newTab()
	defer p.close()
	if _, err := chromedp.Call(p.ctx, page.AddScriptToEvaluateOnNewDocument,
		page.AddScriptToEvaluateOnNewDocumentParams{Source: script}); err != nil {
		b.t.Fatal(err)
	}
	p.runActions("opening "+address, chromedp.Navigate(address))
	p.waitFor("rows are shown", "window.rows > 0")
	ms, err := evaluate[float64](p, "window.rows")
	if err != nil {
		b.t.Fatal(err)
	}
	return ms
}

// liveHeapBytes returns the size of a tab's JavaScript heap after garbage collection.
func liveHeapBytes(p tab) float64 {
	p.t.Helper()
	for range 2 { // the first collection can make more objects unreachable
		if _, err := chromedp.Call(p.ctx, heapprofiler.CollectGarbage, cdp.Empty{}); err != nil {
			p.t.Fatal(err)
		}
	}
	used, err := chromedp.Call(p.ctx, runtime.GetHeapUsage, cdp.Empty{})
	if err != nil {
		p.t.Fatal(err)
	}
	return used.UsedSize
}

// traceEvent is an event in Chromium's trace format.
type traceEvent struct {
	Name     string
	Pid, Tid int
	Ts, Dur  float64 // µs
	Tdur     float64 // thread CPU time in µs
	Args     struct{ Name string }
}

// startTrace starts tracing; call it once per tab. The returned function stops the trace and returns the CPU
// time of the longest main-thread task and a list of its largest parts.
func startTrace(p tab) func() (time.Duration, string) {
	p.t.Helper()
	var mu sync.Mutex
	var events []traceEvent
	complete := make(chan struct{})
	if err := chromedp.Listen(p.ctx, func(event any) {
		switch e := event.(type) {
		case *tracing.EventDataCollected:
			mu.Lock()
			defer mu.Unlock()
			for _, value := range e.Value {
				var parsed traceEvent
				if json.Unmarshal(value, &parsed) == nil {
					events = append(events, parsed)
				}
			}
		case *tracing.EventTracingComplete:
			close(complete)
		}
	}); err != nil {
		p.t.Fatal(err)
	}
	if _, err := chromedp.Call(p.ctx, tracing.Start, tracing.StartParams{TraceConfig: &tracing.TraceConfig{
		IncludedCategories: []string{"toplevel", "devtools.timeline"},
		ExcludedCategories: []string{"*"},
	}}); err != nil {
		p.t.Fatalf("tracing: %v", err)
	}
	return func() (time.Duration, string) {
		p.t.Helper()
		ctx, cancel := context.WithTimeout(p.ctx, waitTimeout)
		defer cancel()
		if _, err := chromedp.Call(ctx, tracing.End, cdp.Empty{}); err != nil {
			p.t.Fatalf("tracing: %v", err)
		}
		select {
		case <-complete:
		case <-ctx.Done():
			p.t.Fatal("the trace does not end")
		}
		mu.Lock()
		defer mu.Unlock()
		return findLongestTask(events)
	}
}

func findLongestTask(events []traceEvent) (time.Duration, string) {
	mainThreads := map[[2]int]bool{}
	for _, w := range events {
		if w.Name == "thread_name" && w.Args.Name == "CrRendererMain" {
			mainThreads[[2]int{w.Pid, w.Tid}] = true
		}
	}
	var longest traceEvent
	for _, w := range events {
		if mainThreads[[2]int{w.Pid, w.Tid}] && strings.HasSuffix(w.Name, "RunTask") && w.Tdur > longest.Tdur {
			longest = w
		}
	}
	var parts []string
	for _, w := range events {
		if w.Pid == longest.Pid && w.Tid == longest.Tid && w.Ts > longest.Ts && w.Ts < longest.Ts+longest.Dur &&
			w.Tdur > longest.Tdur/5 {
			parts = append(parts, fmt.Sprintf("%s %.1f ms", w.Name, w.Tdur/1000))
		}
	}
	return time.Duration(longest.Tdur * 1000), strings.Join(parts, ", ")
}
