package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// This test covers a caller's options for a sleeping function (the waiting page, Prefer: wait and Prefer:
// respond-async), and the requests that must not wake it.
func TestCallerControlsColdStartWaitAndWaking(t *testing.T) {
	pagedStart := harness.NewHold(t)
	hurriedStart := harness.NewHold(t)
	durableStart := harness.NewHold(t)
	runOnSharedCluster(t, []harness.Function{
		{Name: "paged", Annotations: map[string]string{"WaitingPage": "true"}, Env: pagedStart.StartEnv()},
		{Name: "hurried", Env: hurriedStart.StartEnv()},
		{Name: "durable", Env: durableStart.StartEnv()},
		{
			Name: "watched", Annotations: map[string]string{
				"TimeoutSecondBeforeSetReplicasMin": "2", "NoWakePaths": "/live", "NoWakeUserAgents": "monitor,Uptime=200",
			},
		},
	}, func(c *cluster.Cluster, rec harness.Records) {
		send := func(method, path string, header http.Header, body string) (int, http.Header, string, time.Duration) {
			t.Helper()
			start := time.Now()
			status, respHeader, respBody, err := c.Send(0, method, path, header, []byte(body))
			if err != nil {
				t.Fatalf("sending %s %s: %v", method, path, err)
			}
			return status, respHeader, string(respBody), time.Since(start)
		}
		waitForOK := func(path string, header http.Header, want string) {
			t.Helper()
			c.Eventually(20*time.Second, path+" gets a response", func() error {
				status, _, body, _ := send("GET", path, header, "")
				if status != http.StatusOK || !strings.Contains(body, want) {
					return fmt.Errorf("%d %s", status, body)
				}
				return nil
			})
		}

		browserHeader := http.Header{"Accept": {"text/html"}, "Upgrade-Insecure-Requests": {"1"}}
		status, respHeader, body, elapsed := send("GET", "/function/paged/", browserHeader, "")
		if status != 503 || respHeader.Get("Refresh") != "1" || !strings.Contains(body, "paged is waking") {
			t.Errorf("a browser got %d %v %s after %v", status, respHeader, body, elapsed)
		}
		testkit.CheckDuration(t, "waiting_page", elapsed, 2*time.Second)
		pagedStart.Release()
		waitForOK("/function/paged/", browserHeader, "")

		status, respHeader, body, elapsed = send("GET", "/function/hurried/", http.Header{"Prefer": {"wait=1"}}, "")
		if status != 503 || respHeader.Get("Retry-After") == "" || !strings.Contains(body, "within 1s") ||
			elapsed < 900*time.Millisecond {
			t.Errorf("wait=1 got %d %v %s after %v", status, respHeader, body, elapsed)
		}
		testkit.CheckDuration(t, "prefer_wait", elapsed, 2400*time.Millisecond)
		hurriedStart.Release()
		c.Eventually(20*time.Second, "the function was woken anyway", func() error {
			if len(rec.All(t, "hurried")) == 0 {
				return harness.ErrConditionNotMet
			}
			return nil
		})

		respondAsyncHeader := http.Header{"Prefer": {"respond-async"}}
		status, respHeader, body, elapsed = send("POST", "/function/durable/in?key=x", respondAsyncHeader, "the body")
		if status != 202 || respHeader.Get("SlimFaas-Element-Id") == "" ||
			respHeader.Get("Preference-Applied") != "respond-async" {
			t.Errorf("respond-async got %d %v %s after %v", status, respHeader, body, elapsed)
		}
		testkit.CheckDuration(t, "respond_async", elapsed, 2*time.Second)
		durableStart.Release()
		c.Eventually(20*time.Second, "the call is delivered", func() error {
			got := rec.Requests(t, "durable")
			if len(got) != 1 {
				return fmt.Errorf("%d calls", len(got))
			}
			r := got[0]
			if r.Method != "POST" || r.URI != "/in?key=x" || r.Body != "the body" {
				t.Errorf(`delivered request = %s %s %q, want POST /in?key=x "the body"`, r.Method, r.URI, r.Body)
			}
			if r.Header.Get("Prefer") != "" || r.Header.Get("SlimFaas-Element-Id") == "" {
				t.Errorf("delivered header = %v, want SlimFaas-Element-Id and no Prefer", r.Header)
			}
			return nil
		})
		if status, _, body, _ := send("GET", "/function/durable/", respondAsyncHeader, ""); status != 200 {
			t.Errorf("respond-async for an awake function should get a direct response: %d %s", status, body)
		}

		monitorHeader := http.Header{"User-Agent": {"Some-Monitor/1"}}
		for path, header := range map[string]http.Header{"/function/watched/live": nil, "/function/watched/": monitorHeader} {
			p := harness.ExpectProblem(t, c, "GET", path, header, nil, 503)
			if p.Type != "urn:slimfaas:asleep" || !strings.Contains(p.Detail, "NoWake") {
				t.Errorf("problem for %s while asleep = %+v, want urn:slimfaas:asleep with NoWake in its detail", path, p)
			}
		}
		status, respHeader, body, _ = send("HEAD", "/function/watched/", http.Header{"User-Agent": {"UptimeRobot/2"}}, "")
		if status != 200 || respHeader.Get("SlimFaas-Asleep") != "true" || body != "" {
			t.Errorf("a monitor configured to get 200 got %d %v %s", status, respHeader, body)
		}
		testkit.Consistently(t, time.Second, "non-waking requests leave the function asleep", func() bool {
			return c.Replicas("watched") == 0 && len(rec.All(t, "watched")) == 0
		})
		c.Eventually(20*time.Second, "an awake function gets a non-waking request", func() error {
			waitForOK("/function/watched/", nil, "") // repeated, because it stays awake for only 2 s
			status, body, err := c.Get(0, "/function/watched/live")
			return harness.CheckStatus(status, 200, body, err)
		})
		c.Eventually(30*time.Second, "the function sleeps despite constant monitoring", func() error {
			if status, _, body, _ := send("GET", "/function/watched/", monitorHeader, ""); status != 200 && status != 503 {
				t.Errorf("GET /function/watched/ as a monitor = %d %s, want 200 or 503", status, body)
			}
			return harness.AsleepCondition(c, "watched")()
		})
		if interrupted := rec.InterruptedRequests(t, "watched"); len(interrupted) > 0 {
			t.Errorf("stopped with a call in flight: %+v", interrupted)
		}
	})
}

// If a function exits at every start, the first caller gets 503 after about 30 s and later callers at once,
// unless they ask to wait with Prefer: wait.
func TestCrashLoopingFunctionFailsCallsEarly(t *testing.T) {
	runOnSharedCluster(t, []harness.Function{
		{
			Name: "crashes", Env: map[string]string{"HOST": "invalid]host"}, // fails without waiting for DNS
			Annotations: map[string]string{"Configuration": `{"DefaultSync":{"HttpTimeout":3600}}`},
		},
	}, func(
		c *cluster.Cluster, _ harness.Records,
	) {
		start := time.Now()
		p := harness.ExpectProblem(t, c, "GET", "/function/crashes/", nil, nil, 503)
		elapsed := time.Since(start)
		testkit.CheckDuration(t, "crash_loop_first_caller", elapsed, 45*time.Second)
		if elapsed < 29*time.Second || !strings.Contains(p.Detail, "invalid]host") {
			t.Errorf("after %v: %+v; want the function's last output in the detail", elapsed, p)
		}
		start = time.Now()
		harness.ExpectProblem(t, c, "GET", "/function/crashes/", nil, nil, 503)
		testkit.CheckDuration(t, "crash_loop_next_caller", time.Since(start), 2*time.Second)
		start = time.Now()
		harness.ExpectProblem(t, c, "GET", "/function/crashes/", http.Header{"Prefer": {"wait=3"}}, nil, 503)
		if elapsed := time.Since(start); elapsed < 3*time.Second {
			t.Errorf("a caller with wait=3 waited %v", elapsed)
		}
	})
}
