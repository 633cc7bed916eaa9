package faults

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// TestStreamAtItsDefaultLimitsLosesNothing publishes more than 100,000 small messages for a subscriber that takes none,
// and then large ones until the 1 GiB is full. The subscriber must get each message that was accepted.
func TestStreamAtItsDefaultLimitsLosesNothing(t *testing.T) {
	const publisherCount, smallMessages, largeBytes, maxLargeMessages = 75, 100_050, 1_000_000, 1100
	var isUp atomic.Bool
	var received sync.Map // by message ID
	var receivedCount atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isUp.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		io.Copy(io.Discard, r.Body)
		if id := r.Header.Get("SlimFaas-Stream-Message-Id"); id != "" {
			if _, isRepeated := received.LoadOrStore(id, true); !isRepeated {
				receivedCount.Add(1)
			}
		}
	}))
	t.Cleanup(server.Close)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{
			Name:     "billing",
			DebugURL: server.URL,
			Annotations: map[string]string{
				"SubscribeStream": "orders", "NumberParallelRequest": "64", "NumberParallelRequestPerPod": "64",
			},
		}),
	})
	orders := harness.StreamClient{T: t, Cluster: c, Stream: "orders"}
	orders.WaitForSubscribers("billing")
	var publishers sync.WaitGroup
	for range publisherCount {
		publishers.Go(func() {
			for range smallMessages / publisherCount {
				status, response, err := c.Do(0, http.MethodPost, "/publish-stream/orders", nil, []byte("small"))
				if err := harness.CheckStatus(status, http.StatusAccepted, response, err); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	publishers.Wait()
	accepted, body := smallMessages, make([]byte, largeBytes)
	for ; ; accepted++ {
		status, response, err := c.Do(0, http.MethodPost, "/publish-stream/orders", nil, body)
		if status == http.StatusTooManyRequests {
			break
		}
		harness.Must(t, harness.CheckStatus(status, http.StatusAccepted, response, err))
		if accepted > smallMessages+maxLargeMessages {
			t.Fatal("the stream has accepted more than its capacity")
		}
	}
	isUp.Store(true)
	c.Eventually(5*time.Minute, "every accepted message has arrived", func() error {
		if got := receivedCount.Load(); got != int64(accepted) {
			return fmt.Errorf("%d of %d have", got, accepted)
		}
		return nil
	})
	t.Logf("%d messages were accepted and delivered", accepted)
}
