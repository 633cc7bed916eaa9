package web

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// finding of axe-core: a rule, and the elements that break it.
type finding struct {
	Id, Help string
	Nodes    []struct{ Html, FailureSummary string }
}

// views of the page, and what to wait for in each.
var views = []struct{ name, address, ready string }{
	{"all functions", "#", says("busy", "busy") + " && " + has("Waking took")},
	{"those that need somebody", "#view=attention", says("misspelt", "Broken")},
	{"nothing found", "#find=nothing", has("No function is like that")},
	{"a function that crashes", "#f=crashing", "document.querySelector('section')?.innerText.includes('What would change it')"},
	{"a function with failed calls", "#f=busy", has("Send all again")},
	{"one call", "#f=busy", "document.querySelector('article .steps') !== null || (document.querySelector('.lines a')?.click(), false)"},
	{"a job", "#job=prints", "document.querySelector('.jobs h2') !== null"},
	{"the data", "#", "(document.querySelector('.data').open = true) && " + has("Next to end")},
	{"a question", "#f=busy", "document.querySelector('dialog') !== null || (" + pressed("Delete all") + " && false)"},
}

// hasNoFault asks axe-core about each view.
func hasNoFault(t *testing.T, c *cluster.Cluster, b browser) {
	if axe(t) == "" {
		t.Skip("axe-core is not there, which npm installs")
	}
	if status, _, err := c.Do(0, "POST", "/async-function/busy/status/400", nil, nil); err != nil || status != 202 {
		t.Fatalf("an async call: %d, %v", status, err)
	}
	p := b.page(operators(c, 0))
	for _, view := range views {
		p.see(view.name, "location.hash = "+quoted(view.address)+", true")
		p.see(view.name, view.ready)
		p.hasNoFault(view.name)
		p.see("the question is answered", fmt.Sprintf("document.querySelector('dialog') === null || (%s && false)", pressed("Cancel")))
	}
}

// axe is the script of axe-core; empty: npm has not installed it. In CI that is a failure.
func axe(t testing.TB) string {
	t.Helper()
	script, err := os.ReadFile(os.Getenv("SLIMFAAS_AXE")) //nolint:gosec // the Makefile names it
	if err != nil && os.Getenv("CI") == "true" {
		t.Fatalf("axe-core is not there, which npm installs: %v", err)
	}
	return string(script)
}

// hasNoFault asks axe-core, if it is there, about what the page shows now: light and dark, on a screen and on a phone.
func (p tab) hasNoFault(view string) {
	p.t.Helper()
	script := axe(p.t)
	if script == "" {
		return
	}
	if p.is("typeof axe === 'object'")() != nil {
		p.see("axe-core is loaded", script+"\n;typeof axe === 'object'")
	}
	for _, scheme := range []string{"light", "dark"} {
		for _, width := range []int64{1280, 390} {
			p.looks(width, 800, 1, scheme)
			found, err := evaluate[[]finding](p, "axe.run(document, {resultTypes: ['violations']}).then((r) => r.violations)")
			if err != nil {
				p.t.Fatalf("%s: axe-core: %v", view, err)
			}
			for _, f := range found {
				var where []string
				for _, n := range f.Nodes {
					where = append(where, n.Html+"\n    "+strings.ReplaceAll(n.FailureSummary, "\n", "\n    "))
				}
				p.t.Errorf("%s, %s, %d px: %s (%s)\n  %s", view, scheme, width, f.Help, f.Id, strings.Join(where[:min(3, len(where))], "\n  "))
			}
		}
	}
}
