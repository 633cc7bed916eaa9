package web

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// axeViolation is an accessibility rule of axe-core and the elements that break it.
type axeViolation struct {
	Id, Help string
	Nodes    []struct{ Html, FailureSummary string }
}

// dashboardViews lists each view with its URL fragment and a JavaScript condition that is true once it has
// rendered.
var dashboardViews = []struct{ name, urlFragment, jsIsRendered string }{
	{"all functions", "#", jsRowContains("busy", "busy") + " && " + jsPageContains("Waking took")},
	{"functions that need attention", "#view=attention", jsRowContains("misspelt", "Broken")},
	{"nothing found", "#find=nothing", jsPageContains("No function is like that")},
	{"a function that crashes",
		"#f=crashing", "document.querySelector('section')?.innerText.includes('What would change it')"},
	{"a function with failed calls", "#f=busy", jsPageContains("Send all again")},
	{"one call", "#f=busy",
		"document.querySelector('article .steps') !== null || (document.querySelector('.lines a')?.click(), false)"},
	{"a job", "#job=prints", "document.querySelector('.jobs h2') !== null"},
	{"the data", "#", "(document.querySelector('.data').open = true) && " + jsPageContains("Next to end")},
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
	page := b.openDashboard(dashboardURL(c, 0))
	for _, view := range dashboardViews {
		page.waitFor(view.name, "location.hash = "+jsString(view.urlFragment)+", true")
		page.waitFor(view.name, view.jsIsRendered)
		page.checkAccessibility(view.name)
		page.waitFor("the dialog is dismissed",
			fmt.Sprintf("document.querySelector('dialog') === null || (%s && false)", jsClickButton("Cancel")))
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
		for _, width := range []int64{1280, 390} {
			ta.emulateDisplay(width, 800, 1, scheme)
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
