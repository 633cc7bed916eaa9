package web

import (
	"bufio"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

// jsRecordHeadlines records every headline that the dashboard shows from now on, however briefly.
const jsRecordHeadlines = `window.sentences = new Map();
new MutationObserver(() => sentences.set(document.querySelector('h1').textContent.trim(), new Date().toISOString()))
	.observe(document.body, {subtree: true, childList: true, characterData: true}); true`

// testNoFalseAlarms sends ordinary traffic and checks that no health issue is ever reported. A full run takes
// an hour.
func testNoFalseAlarms(s faultyStack, page tab) {
	duration, checkInterval := 4*time.Second, time.Second
	if os.Getenv("SLIMFAAS_FULL") != "" {
		duration = time.Hour
		checkInterval = 15 * time.Second
	}
	s.expectStatus(0, "GET /function/site/", "", http.StatusOK)
	page.waitFor("the page has its stream", jsRowContains("site", "Ready")+" && "+jsHeadlineIsHealthy)
	page.waitFor("headlines are recorded", jsRecordHeadlines)
	s.Eventually(waitTimeout, "the metrics report no issue", func() error { return s.checkReported() })
	defer s.scheduleEveryMinute("report")()
	var callers sync.WaitGroup
	deadline := time.Now().Add(duration)
	repeat := func(interval time.Duration, description string, action func(edge int)) {
		callers.Go(func() {
			n := 0
			for ; time.Now().Before(deadline); n++ {
				action(n % 2)
				pause(min(interval, time.Until(deadline)))
			}
			s.t.Logf("%d %s in %s", n, description, duration)
		})
	}
	requester := func(request string, status int) func(int) {
		return func(edge int) { s.expectStatus(edge, request, "", status) }
	}
	repeat(500*time.Millisecond, "calls", requester("GET /function/site/", http.StatusOK))
	repeat(time.Second, "calls of a wrong path", requester("GET /function/site/status/404", http.StatusNotFound))
	repeat(time.Second, "streams that their callers left", s.abandonStream)
	repeat(5*time.Second, "wakes", requester("GET /function/napper/", http.StatusOK))
	repeat(20*time.Second, "bursts of async calls", func(edge int) {
		for range 10 {
			s.expectStatus(edge, "POST /async-function/single/slow?ms=200", "", http.StatusAccepted)
		}
	})
	repeat(checkInterval, "checks of dashboard, ls and metrics", func(int) {
		if err := s.checkReported(); err != nil {
			s.t.Errorf("at %s: %v", time.Now().Format(time.TimeOnly), err)
		}
		s.checkHeadlineStayedHealthy(page)
	})
	if topOutput := s.runCLI(1, "top"); !strings.HasPrefix(topOutput, "No problems detected.\n") ||
		!strings.Contains(topOutput, "\nsite ") {
		s.t.Errorf("without a terminal, top prints:\n%s", topOutput)
	}
	callers.Wait()
	s.checkHeadlineStayedHealthy(page)
	if runs := s.runCLI(1, "jobs", "report"); !strings.Contains(runs, "Succeeded") {
		s.t.Errorf("the schedule has not run:\n%s", runs)
	}
}

// checkHeadlineStayedHealthy checks that the headline has reported no problem since the last check.
func (s faultyStack) checkHeadlineStayedHealthy(page tab) {
	const jsTakeOtherHeadlines = `{ sentences.delete('No problems detected.');
		const all = [...sentences].join('; '); sentences.clear(); all }`
	if otherHeadlines, err := evaluate[string](page, jsTakeOtherHeadlines); err != nil || otherHeadlines != "" {
		s.t.Errorf("unexpected headlines: %s (%v)", otherHeadlines, err)
	}
}

// abandonStream reads the first line of an endless response and disconnects.
func (s faultyStack) abandonStream(edge int) {
	resp, err := cluster.Client.Get(fmt.Sprint(s.URL(edge), "/function/site/stream?ms=50"))
	if err != nil {
		s.t.Errorf("opening a stream: %v", err)
		return
	}
	defer resp.Body.Close()
	if _, err := bufio.NewReader(resp.Body).ReadString('\n'); err != nil || resp.StatusCode != http.StatusOK {
		s.t.Errorf("reading a stream: %s, %v", resp.Status, err)
	}
}
