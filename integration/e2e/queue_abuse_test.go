package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// One external caller tries to exhaust the queue with delayed calls, idempotency keys, large bodies, kept
// results and dead letters. Internal callers, API key holders and all sync traffic must be unaffected.
func TestPerCallerQueueLimitsProtectOtherCallers(t *testing.T) {
	const abuserIP, otherCallerIP = "127.0.0.66", "127.0.0.77" // both count as external here
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		switch r.URL.Path {
		case "/large":
			_, _ = w.Write(make([]byte, 1<<20))
		case "/broken":
			w.WriteHeader(http.StatusTeapot) // not retried
		}
	}))
	defer app.Close()
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Env: []string{
			"EDGE_INTERNAL_CIDRS=127.0.0.1/32", "EDGE_API_KEYS_FILE=" + writeKeysFile(t),
			"QUEUE_MAX_UNFINISHED=400", "QUEUE_MAX_IDEMPOTENCY_KEYS=400", "QUEUE_DEAD_COUNT=40",
		},
		Functions: harness.NewRecords(t).FunctionsYAML(
			harness.Function{
				Name:        "app",
				DebugURL:    app.URL,
				Annotations: map[string]string{"SubscribeEvents": "news"},
			}, harness.Function{Name: "shop", DebugURL: app.URL},
		),
	})
	harness.WaitForReadyEverywhere(t, c, "app", 1) // the calls below do not wait for it
	operatorURL := fmt.Sprintf("http://127.0.0.1:%d", c.Ports()["edge-0"]["internal"])
	internalClient, externalClient := clientFrom("127.0.0.1"), clientFrom(otherCallerIP)
	failingCallPath := "/async-function/shop/broken"
	if status, body, err := sendNoWait(t.Context(), internalClient, http.MethodPost,
		c.URL(0)+failingCallPath); err != nil ||
		status != http.StatusAccepted {
		t.Fatalf("submitting a call that will fail: %d %s %v", status, body, err)
	}
	checkDeadLetterKept := func() error {
		_, body, err := sendNoWait(t.Context(), internalClient, http.MethodGet, operatorURL+"/dead-letters/shop")
		if err == nil && !strings.Contains(body, "418") {
			err = fmt.Errorf("the dead letters of the shop are %s", body)
		}
		return err
	}
	c.Eventually(30*time.Second, "the shop has a dead letter", checkDeadLetterKept)

	for _, attack := range []struct {
		name, path     string
		header         []string // name and value; %d is replaced by a unique number
		bodySize       int      // body size
		wantRejections bool     // whether some requests must eventually be rejected
	}{
		{"delayed calls", "/async-function/app/x", []string{"SlimFaas-Delay", "1h"}, 0, true},
		{"calls with a very long delay", "/async-function/app/x", []string{"SlimFaas-Delay", "720h"}, 0, true},
		{"junk keys", "/async-function/app/x", []string{"Idempotency-Key", "order-%d"}, 0, true},
		{"large bodies", "/async-function/app/x", []string{"SlimFaas-Delay", "1h"}, 2 << 20, false},
		{"kept results", "/async-function/app/large", []string{"SlimFaas-Keep-Result", "168h"}, 0, false},
		{"dead letters", "/async-function/app/broken", nil, 0, false},
	} {
		t.Run(attack.name, func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			var wg sync.WaitGroup
			defer wg.Wait()
			defer stop()
			var keyCounter, rejectedCount atomic.Int64
			for range 8 {
				wg.Go(func() {
					client := clientFrom(abuserIP)
					for ctx.Err() == nil {
						request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.URL(0)+attack.path,
							bytes.NewReader(make([]byte, attack.bodySize)))
						if err != nil {
							return
						}
						for i := 0; i+1 < len(attack.header); i += 2 {
							request.Header.Set(attack.header[i], strings.ReplaceAll(attack.header[i+1], "%d", fmt.Sprint(keyCounter.Add(1))))
						}
						resp, err := client.Do(request)
						if err != nil {
							continue
						}
						_ = resp.Body.Close()
						if resp.StatusCode >= http.StatusBadRequest {
							rejectedCount.Add(1)
						}
					}
				})
			}
			deadline := time.Now().Add(2 * time.Second)
			if os.Getenv("SLIMFAAS_FULL") == "1" {
				deadline = time.Now().Add(time.Minute)
			}
			calls, maxLatency := 0, time.Duration(0)
			for ; time.Now().Before(deadline) || calls < 10 || attack.wantRejections && rejectedCount.Load() == 0; calls++ {
				for _, call := range []struct {
					client *http.Client
					key    string
					method string
					path   string
					status int
				}{
					{externalClient, "", "GET", "/function/app/x", 200},
					{externalClient, ciAPIKey, "POST", "/async-function/app/x", 202},
					{internalClient, "", "POST", "/async-function/app/x", 202},
					{externalClient, ciAPIKey, "POST", "/publish-event/news/x", 204},
				} {
					start := time.Now()
					status, body, err := sendNoWaitWithKey(t.Context(), call.client, call.method, c.URL(0)+call.path, call.key)
					elapsed := time.Since(start)
					maxLatency = max(maxLatency, elapsed)
					if err != nil || status != call.status {
						t.Fatalf("call %d, %s %s: %d %s, %v, after %v", calls, call.method, call.path, status, body, err, elapsed)
					}
				}
			}
			t.Logf("figure abuse %s: %d abusive requests were rejected; %d other requests, the slowest took %v",
				attack.name, rejectedCount.Load(), 4*calls, maxLatency)
			testkit.CheckDuration(t, "slowest_call_of_another_caller", maxLatency, time.Second)
			stop()
			wg.Wait()
			if status, body, err := sendNoWait(t.Context(), internalClient, http.MethodDelete,
				operatorURL+"/async-calls?function=app"); err != nil || status != http.StatusOK {
				t.Errorf("cancelling the waiting calls: %d %s %v", status, body, err)
			}
		})
	}
	if err := checkDeadLetterKept(); err != nil {
		t.Error(err)
	}
	// The memory limits of the Kubernetes manifests, in MiB.
	for program, limit := range map[string]float64{"edge-0": 512, "queue-0": 1536} {
		if got := harness.ResidentMiB(t, c.PID(program)); got > limit {
			t.Errorf("%s has %.0f MiB, want at most %.0f", program, got, limit)
		}
	}
}
