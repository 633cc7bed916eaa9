package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// Replicas are killed while no call is in flight, and the callers resume immediately. Nothing was sent to a
// dead replica, so no call may fail. That includes POST requests, which are never retried once a byte has
// been sent.
func TestChaosReplicasDieBetweenCalls(t *testing.T) {
	parallelAfterSharedCluster(t)
	chaos := harness.NewChaos(t)
	// restart backoff limits the kills per replica
	replicas, killCount := chaos.ChooseSize(4, 20), chaos.ChooseSize(4, 100)
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: rec.FunctionsYAML(
			harness.Function{Name: "mortal", Annotations: map[string]string{"ReplicasMin": fmt.Sprint(replicas)}},
		),
	})
	harness.WaitForReadyReplicas(c, "mortal", replicas)
	replicaNames := c.Names("fn-mortal-")
	client := &http.Client{Timeout: testkit.Deadline, Transport: &http.Transport{MaxIdleConnsPerHost: 16}}
	defer client.CloseIdleConnections()
	var killMu sync.RWMutex // read-locked during a call, write-locked during a kill
	var callCount, failedCount atomic.Int64
	stop := make(chan struct{})
	var callers sync.WaitGroup
	for i := range 8 {
		callers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				killMu.RLock()
				var res *http.Response
				var err error
				if i%2 == 0 {
					res, err = client.Get(c.URL(0) + "/function/mortal/")
				} else {
					res, err = client.Post(c.URL(0)+"/function/mortal/", "text/plain", strings.NewReader("a body"))
				}
				if err == nil {
					_ = res.Body.Close()
				}
				killMu.RUnlock()
				callCount.Add(1)
				if err != nil || res.StatusCode != http.StatusOK {
					failedCount.Add(1)
					t.Errorf("call %d = %v, %v, want 200", callCount.Load(), res, err)
				}
				if !chaos.IsFullSize {
					harness.Sleep(5 * time.Millisecond) // otherwise the callers saturate a race build
				}
			}
		})
	}
	for i := range killCount {
		name := replicaNames[i%len(replicaNames)]
		c.Eventually(60*time.Second, name+" and enough other replicas are running", func() error {
			if running := c.Replicas("mortal"); c.PID(name) == 0 || running < min(3, replicas) {
				return fmt.Errorf("%d run", running)
			}
			return nil
		})
		killMu.Lock()
		c.Kill(name)
		killMu.Unlock()
		harness.Sleep(chaos.RandomDuration(100*time.Millisecond, 500*time.Millisecond))
	}
	close(stop)
	callers.Wait()
	t.Logf("%d kills, %d calls, %d failed", killCount, callCount.Load(), failedCount.Load())
}
