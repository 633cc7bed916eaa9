package web

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

// axeViolation is an accessibility rule of axe-core and the elements that break it.
type axeViolation struct {
	Id, Help string
	Nodes    []struct{ Html, FailureSummary string }
}

// screens are the window sizes of a laptop and a phone.
var screens = []struct{ width, height int64 }{{1280, 720}, {390, 844}}

// dashboardViews lists each view with its URL fragment and a JavaScript condition that is true once it has
// rendered.
var dashboardViews = []struct{ name, urlFragment, jsIsRendered string }{
	{"all functions", "#", jsRowContains("busy", "busy") + " && " + jsPageContains("Cold starts")},
	{"functions that need attention", "#view=attention",
		jsRowContains("misspelt", "Broken") + " && (document.querySelector('.others').open = true)"},
	{"nothing found", "#find=nothing", jsPageContains("No functions match")},
	{"a function that crashes",
		"#f=crashing", "document.querySelector('section')?.innerText.includes('Next: ')"},
	{"a function with failed calls", "#f=busy", jsPageContains("Redrive all")},
	{"one call", "#f=busy",
		"document.querySelector('article .steps') !== null || (document.querySelector('.async .id a')?.click(), false)"},
	{"a job", "#job=prints", "document.querySelector('.jobs .log') !== null"},
	{"the metrics", "#tab=metrics", "document.querySelector('.large .plot') !== null"},
	{"the data", "#tab=data",
		"document.querySelector('.preview pre') !== null || " +
			"(document.querySelector('[aria-label=\"View a-value\"][aria-expanded=false]')?.click(), false)"},
	{"a confirmation dialog",
		"#f=busy", "document.querySelector('dialog') !== null || (" + jsClickButton("Delete all") + " && false)"},
}

// testAccessibility runs axe-core on each view.
func testAccessibility(t *testing.T, c *cluster.Cluster, b browser) {
	if loadAxeScript(t) == "" {
		t.Skip("axe-core is not there, which npm installs")
	}
	if status, _, err := c.Do(0, "POST", "/async-function/busy/status/400", nil, nil); err != nil || status != 202 {
		t.Fatalf("an async call: %d, %v", status, err)
	}
	storeData(t, c, "POST", "sets/a-value", "text/plain", "some text")
	page := b.openDashboard(dashboardURL(c, 0))
	for _, view := range dashboardViews {
		page.waitFor(view.name, "location.hash = "+jsString(view.urlFragment)+", true")
		page.waitFor(view.name, view.jsIsRendered)
		page.checkAccessibility(view.name)
		page.waitFor("the problems are collapsed", "document.querySelector('.others')?.removeAttribute('open'), true")
		page.waitFor("the dialog is dismissed",
			fmt.Sprintf("document.querySelector('dialog') === null || (%s && false)", jsClickButton("Cancel")))
	}
}

// saveForReview writes a screenshot of the window to the directory SLIMFAAS_SCREENSHOTS, if that is set.
func (ta tab) saveForReview(name string) {
	ta.t.Helper()
	dir := os.Getenv("SLIMFAAS_SCREENSHOTS")
	if dir == "" {
		return
	}
	path := filepath.Join(dir, strings.ReplaceAll(name, " ", "-")+".png")
	if err := os.WriteFile(path, takeScreenshot(ta, ""), 0o600); err != nil {
		ta.t.Fatal(err)
	}
}

// loadAxeScript returns the source of axe-core, or "" if it is not installed. In CI it must be installed.
func loadAxeScript(t testing.TB) string {
	t.Helper()
	script, err := os.ReadFile(os.Getenv("SLIMFAAS_AXE"))
	if err != nil && os.Getenv("CI") == "true" {
		t.Fatalf("axe-core is not there, which npm installs: %v", err)
	}
	return string(script)
}

// checkAccessibility runs axe-core, if installed, on the current view in light and dark mode at desktop and
// phone widths.
func (ta tab) checkAccessibility(view string) {
	ta.t.Helper()
	script := loadAxeScript(ta.t)
	if script == "" {
		return
	}
	if ta.jsCheck("typeof axe === 'object'")() != nil {
		ta.waitFor("axe-core is loaded", script+"\n;typeof axe === 'object'")
	}
	for _, scheme := range []string{"light", "dark"} {
		for _, screen := range screens {
			width := screen.width
			ta.emulateDisplay(width, screen.height, 1, scheme)
			if ta.jsCheck("document.documentElement.scrollWidth <= innerWidth")() != nil {
				ta.t.Errorf("%s, %d px: the page scrolls horizontally", view, width)
			}
			ta.saveForReview(fmt.Sprintf("%s-%d-%s", view, width, scheme))
			violations, err := evaluate[[]axeViolation](ta,
				"axe.run(document, {resultTypes: ['violations']}).then((r) => r.violations)")
			if err != nil {
				ta.t.Fatalf("%s: axe-core: %v", view, err)
			}
			for _, violation := range violations {
				var elements []string
				for _, n := range violation.Nodes {
					elements = append(elements, n.Html+"\n    "+strings.ReplaceAll(n.FailureSummary, "\n", "\n    "))
				}
				ta.t.Errorf("%s, %s, %d px: %s (%s)\n  %s",
					view, scheme, width, violation.Help, violation.Id, strings.Join(elements[:min(3, len(elements))], "\n  "))
			}
		}
	}
}
