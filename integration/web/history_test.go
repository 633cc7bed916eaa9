package web

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

// CSS selectors for the history plots of all functions and of the open function.
const (
	overallPlots  = ".content > .metrics"
	functionPlots = "section .metrics"
)

// jsPlotText returns an expression for the text of one part of a plot.
func jsPlotText(container, plot, part string) string {
	return fmt.Sprintf("document.querySelector('%s [data-plot=%s] %s')?.innerText", container, plot, part)
}

// expectGet requests path from the first edge and checks the status.
func expectGet(t *testing.T, c *cluster.Cluster, path string, want int) {
	t.Helper()
	if status, body, err := c.Get(0, path); err != nil || status != want {
		t.Fatalf("GET %s = %d %s, %v, want %d", path, status, body, err, want)
	}
}

// testHistoryPlots checks that a dashboard opened after some calls shows their totals. It must run before any
// other call is made.
func testHistoryPlots(t *testing.T, c *cluster.Cluster, b browser) {
	for range 3 {
		expectGet(t, c, "/function/counted/status/500", 500)
	}
	for i := range 27 {
		if status, _, err := c.Get(i%2, "/function/counted/slow?ms=20"); err != nil || status != 200 {
			t.Fatalf("a call through edge %d: %d, %v", i%2, status, err)
		}
	}
	for range 5 {
		expectGet(t, c, "/function/calm/", 200)
	}
	c.Eventually(waitTimeout, "the history has the calls", func() error {
		_, body, err := c.Get(0, "/history?range=hour")
		var history struct {
			Total struct{ Calls, Wakes float64 }
		}
		if err == nil && (json.Unmarshal(body, &history) != nil || history.Total.Calls != 35 || history.Total.Wakes != 2) {
			err = fmt.Errorf("it has %+v: %.200s", history.Total, body)
		}
		return err
	})
	page := b.openDashboard(dashboardURL(c, 0) + "/#f=counted")
	checkTotals := func(columnWidthText string) {
		for _, want := range []struct{ container, calls, errorRate, wakes string }{
			{overallPlots, "35", "8.6%", "2 starts"}, {functionPlots, "30", "10%", "1 start"},
		} {
			page.waitFor("the steps", jsPlotText(want.container, "Calls", ".scale")+".endsWith("+jsString(columnWidthText)+")")
			page.waitFor("the calls", jsPlotText(want.container, "Calls", "strong")+" === "+jsString(want.calls))
			page.waitFor("the errors", jsPlotText(want.container, "Errors", "strong")+" === '3'")
			page.waitFor("their share", jsPlotText(want.container, "Errors", ".note")+" === "+jsString(want.errorRate))
			page.waitFor("the wakes", jsPlotText(want.container, "WakeMs", ".note")+" === "+jsString(want.wakes))
			for _, plot := range []string{"CallMs", "WakeMs"} {
				page.waitFor("the percentiles", `/p50 [\d.]+m?s\s+p95 [\d.]+m?s/.test(`+jsPlotText(want.container, plot, "p")+")")
			}
			page.waitFor("the time axis", `/\d\d:\d\d|\w{3} \d\d/.test(`+jsPlotText(want.container, "Calls", ".axis")+")")
		}
		page.waitFor("the savings are shown once", "document.querySelectorAll('.saved').length === 1 && "+
			`/\d ?%/.test(document.querySelector('`+overallPlots+" .saved').innerText)")
		page.waitFor("their basis", "document.querySelector('.basis p').textContent !== ''")
		page.waitFor("how long calls took",
			"((text) => parseFloat(text) * (text.endsWith('ms') ? 1 : 1000) >= 17)("+
				jsPlotText(functionPlots, "CallMs", "strong")+")")
	}
	checkTotals("per 10s")
	screenReaderText := strings.Join(accessibilityTree(page), "\n")
	for _, want := range []string{"paragraph: Calls 35\n", "slider: Calls of all functions over time"} {
		if !strings.Contains(screenReaderText, want) {
			t.Errorf("the accessibility tree lacks %q:\n%s", want, screenReaderText)
		}
	}
	if sum := sumColumnsByKeyboard(page, functionPlots+" [data-plot=Calls] [role=slider]"); sum != 30 {
		t.Errorf("the columns' accessible values sum to %d calls, want 30", sum)
	}

	page.focusElement(overallPlots + " [role=slider]")
	box, err := evaluate[struct{ Right, Top float64 }](page,
		"(({ right, top }) => ({ Right: right, Top: top }))(document.activeElement.getBoundingClientRect())")
	if err != nil {
		t.Fatal(err)
	}
	page.moveMouse(box.Right-2, box.Top+5)
	jsShowsTooltip := `/^[\d:]+ – [\d:]+\s+\d+$/.test(` + jsPlotText(overallPlots, "Calls", ".tooltip") + ")"
	page.waitFor("the pointer shows a value, and selects the same time in all plots",
		jsShowsTooltip+" && document.querySelectorAll('"+overallPlots+" .plot line').length === 6")
	page.moveMouse(0, 0)
	page.waitFor("the value is hidden again", "document.querySelector('.tooltip') === null")
	page.tap(box.Right-2, box.Top+5)
	page.waitFor("a touch shows the value", jsShowsTooltip)

	page.waitFor("the week is chosen", jsClickButton("Last 7 days")+" && location.hash.includes('range=week')")
	checkTotals("per 10m")
	page = b.openDashboard(dashboardURL(c, 1) + "/#f=counted&range=week")
	checkTotals("per 10m")
	page.waitFor("the columns of a whole week keep sums, and weigh means", jsWeekAggregationIsCorrect)
	checkHistoryWithoutPercentiles(t, c, b)
}

// checkHistoryWithoutPercentiles checks that the mean is shown, under that name, if the history comes from a queue
// that records no percentiles.
func checkHistoryWithoutPercentiles(t *testing.T, c *cluster.Cluster, b browser) {
	proxy := newEdgeProxy(t, dashboardURL(c, 0))
	newFields := regexp.MustCompile(`"(Call|Wake)(P\d\dMs|Samples)"`)
	proxy.ModifyResponse = func(resp *http.Response) error {
		if resp.Request.URL.Path != "/history" {
			return nil
		}
		body, err := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		resp.Body = io.NopCloser(bytes.NewReader(newFields.ReplaceAllFunc(body, bytes.ToLower))) // unknown to the page
		return err
	}
	server := httptest.NewServer(proxy)
	t.Cleanup(server.Close)
	page := b.openDashboard(server.URL + "/#tab=metrics")
	page.waitFor("the mean is shown", `/mean [\d.]+m?s/.test(`+jsPlotText(overallPlots, "CallMs", "p")+") && "+
		"document.querySelector('[data-plot=CallMs] path.mean') !== null && !"+jsPageContains("p95"))
}

// jsWeekAggregationIsCorrect checks that merging a week of samples into columns sums the counts, weights
// the means and drops the percentiles. The samples alternate between one call of 100 ms and three calls of 20 ms.
const jsWeekAggregationIsCorrect = `import('/front/columns.js').then(({ columns }) => {
	const turns = (a, b) => Array.from({ length: 1008 }, (_, i) => i % 2 ? a : b);
	const { all } = columns({
		Range: 'week', From: 0, Since: 0, Step: 600000, Now: 1008 * 600000 - 1, Calls: turns(1, 3), CallMs: turns(100, 20),
		Errors: turns(0, 1), Replicas: turns(0, 3), Wakes: turns(0, 1), WakeMs: turns(0, 700), CallP95Ms: turns(100, 20),
	});
	return all.length === 56 && all.every((c) => c.CallP95Ms === undefined) &&
		all.every((c) => [c.Calls, c.CallMs, c.Errors, c.Replicas, c.Wakes, c.WakeMs].join() === '36,40,9,1.5,9,700');
})`

// sumColumnsByKeyboard steps through a plot with the arrow keys and sums the values announced to a screen
// reader.
func sumColumnsByKeyboard(page tab, plot string) (sum int) {
	page.t.Helper()
	page.focusElement(plot)
	page.pressKeys(kb.Home)
	for range 61 {
		n, err := evaluate[int](page, "parseInt(document.activeElement.ariaValueText)")
		if err != nil {
			page.t.Fatal(err)
		}
		sum += n
		if page.jsCheck("document.activeElement.ariaValueNow === document.activeElement.ariaValueMax")() == nil {
			return sum
		}
		page.pressKeys(kb.ArrowRight)
	}
	page.t.Fatal("the arrow key does not reach the last column")
	return 0
}

// tap touches a position in the window.
func (ta tab) tap(x, y float64) {
	ta.t.Helper()
	for _, event := range []input.DispatchTouchEventParams{
		{Type: "touchStart", TouchPoints: []*input.TouchPoint{{X: x, Y: y}}},
		{Type: "touchEnd", TouchPoints: []*input.TouchPoint{}},
	} {
		if _, err := chromedp.Call(ta.ctx, input.DispatchTouchEvent, event); err != nil {
			ta.t.Fatal(err)
		}
	}
}

// moveMouse moves the pointer to a position in the window.
func (ta tab) moveMouse(x, y float64) {
	ta.t.Helper()
	move := input.DispatchMouseEventParams{Type: "mouseMoved", X: x, Y: y}
	if _, err := chromedp.Call(ta.ctx, input.DispatchMouseEvent, move); err != nil {
		ta.t.Fatal(err)
	}
}
