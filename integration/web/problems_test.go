package web

import (
	"fmt"
	"net/http"
	"path/filepath"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

// problemsManifest declares a function with a misspelt annotation, and one that does not listen on the port that its
// annotation names.
func problemsManifest(t *testing.T) string {
	t.Helper()
	return fmt.Sprintf(`  typo:
    command: [%[1]q]
    annotations: {SlimFaas/Function: "true", SlimFaas/ReplicaMin: "1"}
  wrongport:
    command: [sh, -c, "PORT=0 exec '%[1]s'"]
    annotations: {SlimFaas/Function: "true", SlimFaas/Port: "%[2]d"}
`, filepath.Join(cluster.Bin(), "demo-function"), cluster.ReservePortRange(t, 1))
}

// testExplainsProblems checks that the list hints at each of five common problems, and that one click on the
// function shows the cause within a screen of its row.
func testExplainsProblems(t *testing.T, c *cluster.Cluster, b browser) {
	for _, path := range []string{
		"/wake-function/crashing", "/wake-function/wrongport", "/async-function/busy/status/410",
	} {
		if status, body, err := c.Do(0, http.MethodPost, path, nil, nil); err != nil || status/100 != 2 {
			t.Fatalf("POST %s = %d %s, %v, want 2xx", path, status, body, err)
		}
	}
	stream, err := cluster.Client.Get(c.URL(1) + "/function/calm/stream")
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close()
	page := b.openDashboard(dashboardURL(c, 0))
	page.emulateDisplay(screens[0].width, screens[0].height, 1, "light")
	for _, problem := range []struct{ function, hint, selector, cause string }{
		{"calm", "kept awake by 1 open stream", ".lead", "SlimFaas/StreamIdleTimeout"},
		{"crashing", "Crashing", ".log", xssPayload},
		{"busy", "dead letter", ".async td", "/status/410"},
		{"typo", "SlimFaas/ReplicaMin", ".warnings", "did you mean SlimFaas/ReplicasMin?"},
		{"wrongport", "not on port", ".lead", "SlimFaas/Port"},
	} {
		page.waitFor("the list flags "+problem.function, jsRowContains(problem.function, problem.hint))
		page.waitFor(problem.function+" opens", jsOpenRow(problem.function))
		page.waitFor("the cause is shown for "+problem.function, fmt.Sprintf(
			"[...document.querySelectorAll('section[aria-label=%s] %s')].some((e) => e.innerText.includes(%s) && "+
				"e.getBoundingClientRect().top - e.closest('.functions > tbody').getBoundingClientRect().top < "+
				"innerHeight - 100)",
			problem.function, problem.selector, jsString(problem.cause)))
		page.saveForReview("problem " + problem.function)
	}
	page.waitFor("the configuration is shown", `/Command\s+sh -c .*demo-function[^]*Idle timeout\s+5m[^]*`+
		`Dependencies\s+none[^]*Visibility\s+public/.test(document.querySelector('.settings').innerText)`)
}

// testListIsOnFirstScreen checks that the first functions are visible without scrolling while several problems are
// reported. It relies on the problems that testExplainsProblems causes.
func testListIsOnFirstScreen(t *testing.T, c *cluster.Cluster, b browser) {
	page := b.openDashboard(dashboardURL(c, 0))
	page.waitFor("several problems are reported", jsPageContains("more problems"))
	for _, screen := range screens {
		page.emulateDisplay(screen.width, screen.height, 1, "light")
		page.waitFor(fmt.Sprintf("five functions fit at %d px", screen.width),
			"scrollY === 0 && document.querySelectorAll('[data-name]')[4].getBoundingClientRect().bottom < innerHeight")
	}
	page.waitFor("the warning is among the problems",
		"document.querySelector('.others').textContent.includes('a configuration warning.')")
	// A full-page capture briefly shrinks the viewport, which leaves the list far outside of it.
	page.waitFor("rows outside the viewport stay rendered", `new Promise((resolve) => {
		const table = document.querySelector('.functions');
		table.style.marginTop = '5000px';
		new IntersectionObserver(() => requestAnimationFrame(() => setTimeout(() =>
			resolve(!table.querySelector('tbody[aria-hidden]'))))).observe(table);
	})`)
}
