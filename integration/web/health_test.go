package web

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const (
	reportTimeout   = 5 * time.Second  // after a health issue begins
	recoveryTimeout = 10 * time.Second // after it ends

	jsHeadlineIsHealthy = "document.querySelector('h1')?.innerText.trim() === 'No problems detected.'"
)

// faultyStack is a running stack into which tests inject faults. Its programs check for marker files in dir
// when they start; see blockStart.
type faultyStack struct {
	*cluster.Cluster
	t   *testing.T
	dir string
}

func startFaultyStack(t *testing.T) faultyStack {
	dir, demo := t.TempDir(), filepath.Join(cluster.Bin(), "demo-function")
	waitWhileBlocked := func(name string) string {
		return fmt.Sprintf("while [ -e '%s/%s' ]; do sleep 0.2; done", dir, name)
	}
	functions := fmt.Sprintf(`  shop:
    command: [%[1]q]
    annotations: {SlimFaas/Function: "true"}
  site:
    command: [%[1]q]
    annotations: {SlimFaas/Function: "true"}
  single:
    command: [%[1]q]
    annotations: {SlimFaas/Function: "true", SlimFaas/NumberParallelRequest: "1"}
  napper:
    command: [sh, -c, "%[3]s; exec '%[1]s'"]
    annotations: {SlimFaas/Function: "true", SlimFaas/TimeoutSecondBeforeSetReplicasMin: "1"}
  newcomer:
    command: [sh, -c, "%[4]s; exec '%[1]s'"]
    annotations: {SlimFaas/Function: "true", SlimFaas/TimeoutSecondBeforeSetReplicasMin: "1"}
  frail:
    command: [sh, -c, "[ -e '%[2]s/frail' ] && exec '%[1]s' fail no-database; exec '%[1]s'"]
    annotations: {SlimFaas/Function: "true", SlimFaas/TimeoutSecondBeforeSetReplicasMin: "1"}
`, demo, dir, waitWhileBlocked("napper"), waitWhileBlocked("newcomer"))
	jobs := fmt.Sprintf(`jobs:
  report:
    command: [%[1]q, echo, done]
    annotations: {SlimFaas/Job: "true"}
  backup:
    command: [%[1]q, fail, no-disk]
    annotations: {SlimFaas/Job: "true"}
`, demo)
	return faultyStack{
		t:   t,
		dir: dir,
		Cluster: cluster.Start(t, cluster.Options{
			Edges:     2,
			Functions: functions,
			Extra:     jobs,
			Prelude:   map[string]string{"queue": waitWhileBlocked("queue"), "scaler": waitWhileBlocked("scaler")},
		}),
	}
}

func (s faultyStack) withTest(t *testing.T) faultyStack { return faultyStack{s.With(t), t, s.dir} }

// blockStart makes the named program hang on start until unblock is called. The function "frail" crashes
// instead.
func (s faultyStack) blockStart(name string) (unblock func()) {
	path := filepath.Join(s.dir, name)
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		s.t.Fatal(err)
	}
	unblock = func() { _ = os.Remove(path) }
	s.t.Cleanup(unblock)
	return unblock
}

// expectStatus sends request ("METHOD path") to an edge, checks the status and returns the body.
func (s faultyStack) expectStatus(edge int, request, body string, want int) []byte {
	s.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	status, respBody, err := s.Do(edge, method, path, http.Header{"Content-Type": {"application/json"}}, []byte(body))
	if err != nil || status != want {
		s.t.Errorf("%s: %d %s, %v; want %d", request, status, respBody, err, want)
	}
	return respBody
}

// runCLI runs the slimfaas command against an edge. It omits the URL scheme, as users often do.
func (s faultyStack) runCLI(edge int, args ...string) string {
	s.t.Helper()
	command := exec.CommandContext(s.t.Context(), filepath.Join(cluster.Bin(), "slimfaas"), args...)
	command.Env = []string{"SLIMFAAS_URL=" + strings.TrimPrefix(s.URL(edge), "http://")}
	out, err := command.CombinedOutput()
	if err != nil {
		s.t.Errorf("slimfaas %v: %v\n%s", args, err, out)
	}
	return string(out)
}

// checkReported returns an error unless the metrics and `slimfaas ls` report the given faults, or no issue if
// there are none. It queries edge 1, which has no dashboard open.
func (s faultyStack) checkReported(faults ...healthFault) error {
	metrics := string(s.expectStatus(1, "GET /metrics", "", http.StatusOK))
	_, firstIssueSeries, found := strings.Cut(metrics, "\nslimfaas_edge_trouble{")
	if len(faults) == 0 && (found || !strings.Contains(metrics, `slimfaas_edge_troubles{kind="failing"} 0`)) {
		return fmt.Errorf("the metrics do not say that all is well: %.100s", firstIssueSeries)
	}
	for _, fault := range faults {
		series := fmt.Sprintf("slimfaas_edge_trouble{function=%q,kind=%q} 1", fault.function, fault.kind)
		if !strings.Contains(metrics, series) {
			return fmt.Errorf("the metrics lack %s", series)
		}
	}
	_, issues, found := strings.Cut(s.runCLI(1, "ls"), "\n\n")
	if len(faults) == 0 && found {
		return fmt.Errorf("ls printed %s", issues)
	}
	for _, fault := range faults {
		if !strings.Contains(issues, fault.wantText) {
			return fmt.Errorf("ls lacks %q: %s", fault.wantText, issues)
		}
	}
	return nil
}

// TestHeadlineReportsHealthIssues injects each fault into a real stack and then removes it. Faults that do
// not mask each other run together to save time, except in a full run.
func TestHeadlineReportsHealthIssues(t *testing.T) {
	testkit.SkipIfShort(t)
	b, s := startBrowser(t), startFaultyStack(t)
	page := b.openDashboard(dashboardURL(s.Cluster, 0))
	run := func(name string, subtest func(faultyStack, tab)) {
		t.Run(name, func(t *testing.T) {
			p := page
			p.t = t
			p.waitFor("all is well at first", jsHeadlineIsHealthy)
			subtest(s.withTest(t), p)
		})
	}
	run("soak", testNoFalseAlarms)
	for i, group := range faultGroups {
		if os.Getenv("SLIMFAAS_FULL") == "" {
			run(fmt.Sprint("wave ", i+1), func(s faultyStack, p tab) { s.injectAndVerify(p, group...) })
			continue
		}
		for _, fault := range group {
			run(fault.kind, func(s faultyStack, p tab) { s.injectAndVerify(p, fault) })
		}
	}
}

// injectAndVerify injects faults and checks that the dashboard, CLI and metrics report them. It then undoes
// them and checks that the reports clear.
func (s faultyStack) injectAndVerify(p tab, faults ...healthFault) {
	expectWithin := func(limit time.Duration, startedAt time.Time, description, expression string) {
		if err := cluster.Await(p.ctx, time.Until(startedAt.Add(limit)), p.jsCheck(expression)); err != nil {
			s.t.Errorf("%s: not within %s: %v\n%s", description, limit, err, p.visibleText())
		}
		s.t.Logf("%s after %.1f s", description, time.Since(startedAt).Seconds())
	}
	var watchers sync.WaitGroup
	defer watchers.Wait()
	undoFuncs := make([]func(), len(faults))
	for i, fault := range faults {
		undoFuncs[i] = fault.inject(s)
		reportDueAt := time.Now().Add(fault.reportDelay)
		jsIsShown := jsPageContains(fault.wantText) + " && !(" + jsHeadlineIsHealthy + ")"
		watchers.Go(func() {
			pause(fault.reportDelay)
			expectWithin(reportTimeout, reportDueAt, fault.kind+" is shown", jsIsShown)
		})
	}
	watchers.Wait()
	s.Eventually(reportTimeout, "ls and the metrics report the issues", func() error { return s.checkReported(faults...) })
	for i, fault := range faults {
		undoFuncs[i]()
		undoneAt := time.Now()
		watchers.Go(func() {
			expectWithin(recoveryTimeout, undoneAt, fault.kind+" is gone", "!"+jsPageContains(fault.wantText))
		})
	}
	expectWithin(recoveryTimeout, time.Now(), "all is well", jsHeadlineIsHealthy)
	s.Eventually(reportTimeout, "ls and the metrics report no issue", func() error { return s.checkReported() })
}
