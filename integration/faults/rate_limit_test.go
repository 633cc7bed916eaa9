package faults

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/proxies"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// limitedNginxConfig uses empty_gif, because "return" would respond before limit_req applies.
const limitedNginxConfig = `daemon off; master_process off; pid nginx.pid; error_log stderr;
events {}
http {
  client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
  log_format attempts '$status $msec';
  access_log off;
  limit_req_zone $server_port zone=all:1m rate=50r/s;
  server {
    listen 127.0.0.1:%d;
    location /health { return 200; }
    location /send { limit_req zone=all burst=25 nodelay; access_log attempts.log attempts; empty_gif; }
  }
}
`

// TestChaosRateLimit delivers a backlog to nginx, which enforces the same rate, and kills the queue's leader halfway. A
// full run sends 50 calls a second for two minutes. limit_req with a burst of 25 must refuse none, and at least 90 % of
// the rate must be used.
func TestChaosRateLimit(t *testing.T) {
	harness.LimitedParallel(t)
	nginx := proxies.Find("nginx")
	if nginx == "" {
		t.Skip("nginx is not installed")
	}
	const perSecond = 50
	chaos := harness.NewChaos(t)
	count := perSecond * chaos.ChooseSize(2, 120)
	dir := t.TempDir()
	port := cluster.ReservePortRange(t, 1)
	harness.Must(t, os.WriteFile(filepath.Join(dir, "nginx.conf"), fmt.Appendf(nil, limitedNginxConfig, port), 0o600))
	proxies.Start(t, nginx, "-p", dir, "-c", "nginx.conf", "-e", "stderr")
	c := cluster.Start(t, cluster.Options{
		Edges: 2,
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{
			Name:        "mailer",
			DebugURL:    fmt.Sprint("http://127.0.0.1:", port),
			Annotations: map[string]string{"Configuration": `{"DefaultAsync":{"RateLimit":"50/1s"}}`},
		}),
	})
	var senders sync.WaitGroup
	for sender := range 10 {
		senders.Go(func() {
			for range count / 10 {
				harness.Must(t, cluster.Poll(t.Context(), time.Minute, func() error {
					status, body, err := c.Get(sender%2, "/async-function/mailer/send")
					return harness.CheckStatus(status, http.StatusAccepted, body, err)
				}))
			}
		})
	}
	senders.Wait()
	waitForAttempts := func(want int) (lines []string) {
		harness.Must(t, testkit.Poll(t.Context(), 3*time.Minute, 100*time.Millisecond, func() error {
			log, _ := os.ReadFile(filepath.Join(dir, "attempts.log"))
			lines = strings.Split(string(log), "\n")
			if len(lines) <= want {
				return fmt.Errorf("%d of %d attempts", len(lines)-1, want)
			}
			return nil
		}))
		return lines[:want]
	}
	waitForAttempts(count / 2)
	c.Kill(harness.WaitForHealthyQueue(c, time.Minute).GetLeader())
	var seconds []float64
	for _, line := range waitForAttempts(count) {
		at, err := strconv.ParseFloat(strings.TrimPrefix(line, "200 "), 64)
		if err != nil {
			t.Fatalf("nginx has refused an attempt: %s", line)
		}
		seconds = append(seconds, at)
	}
	usedPercent := 100 * float64(count-1) / perSecond / (seconds[count-1] - seconds[0])
	t.Logf("%d attempts, none refused, %.1f%% of the allowance", count, usedPercent)
	if want := chaos.ChooseSize(0, 90); usedPercent < float64(want) { // the election dominates a short run
		t.Errorf("want at least %d%%", want)
	}
}
