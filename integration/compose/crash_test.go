//go:build compose

package compose

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// clusterInfo is the part of the GET /cluster response that the tests use.
type clusterInfo struct {
	Queue  struct{ Leader string }
	Scaler struct{ Leader string }
	Edges  []struct{ Name string }
}

// waitUntilHealthy waits until both edges are ready and the queue and the scaler have leaders.
func (s *stack) waitUntilHealthy(t *testing.T) (i clusterInfo) {
	t.Helper()
	eventually(t, "the installation is healthy", func() error {
		for _, edge := range []string{edgeURL, secondEdgeURL} {
			if status, body, _, err := sendRequest(http.MethodGet, edge+"/ready", ""); err != nil || status != http.StatusOK {
				return fmt.Errorf("an edge is not ready: %d %s %w", status, body, err)
			}
		}
		i = clusterInfo{}
		_, body, _, err := sendRequest(http.MethodGet, operatorURL+"/cluster", "")
		if err == nil {
			err = json.Unmarshal([]byte(body), &i)
		}
		if err != nil || len(i.Edges) != 2 || i.Queue.Leader == "" || i.Scaler.Leader == "" {
			return fmt.Errorf("%s %w", body, err)
		}
		_, err = s.tryComposeWithEnv(nil, "exec", "-T", i.Queue.Leader, "/queue", "status")
		return err
	})
	return i
}

// findLeadingScaler returns the ID of the leading scaler's container.
func (s *stack) findLeadingScaler(t *testing.T, i clusterInfo) string {
	t.Helper()
	for _, id := range s.listContainers(t, "scaler", "running") {
		if strings.Contains(i.Scaler.Leader, s.inspect(t, id).Config.Hostname) {
			return id
		}
	}
	t.Fatalf("no scaler is %s", i.Scaler.Leader)
	return ""
}

// backgroundLoad sends sync and async calls to a warm function and records the results.
type backgroundLoad struct {
	stop          chan struct{}
	callers       sync.WaitGroup
	syncSent      atomic.Int64
	asyncAccepted atomic.Int64
	asyncRefused  atomic.Int64
	mu            sync.Mutex
	acceptedIDs   []string
	syncFailures  []string
}

// startLoad sends sync calls until stopAndVerify, and async calls until asyncCalls have been accepted. After
// a connection error a caller tries the other edge, as a load balancer would.
func startLoad(function string, asyncCalls int) *backgroundLoad {
	load := &backgroundLoad{stop: make(chan struct{})}
	for caller := range 4 {
		load.callers.Go(func() {
			edges := []string{edgeURL, secondEdgeURL}
			for i := caller; ; i++ {
				select {
				case <-load.stop:
					return
				case <-time.After(5 * time.Millisecond):
				}
				load.syncSent.Add(1)
				status, body, _, err := sendRequest(http.MethodGet, edges[i%2]+"/function/"+function+"/hello/x", "")
				if err != nil {
					status, body, _, err = sendRequest(http.MethodGet, edges[(i+1)%2]+"/function/"+function+"/hello/x", "")
				}
				if err != nil || status != http.StatusOK {
					load.mu.Lock()
					load.syncFailures = append(load.syncFailures,
						fmt.Sprintf("%s %d %s %v", time.Now().Format(time.StampMilli), status, body, err))
					load.mu.Unlock()
				}
			}
		})
	}
	for caller := range 8 {
		load.callers.Go(func() {
			for i := caller; load.asyncAccepted.Load() < int64(asyncCalls); i++ {
				status, _, header, err := sendRequest(http.MethodPost,
					[]string{edgeURL, secondEdgeURL}[i%2]+"/async-function/"+function+"/hello/x", "")
				if err != nil || status != http.StatusAccepted {
					load.asyncRefused.Add(1)
					time.Sleep(20 * time.Millisecond) // back off before retrying, as a client would
					continue
				}
				load.asyncAccepted.Add(1)
				load.mu.Lock()
				load.acceptedIDs = append(load.acceptedIDs, header.Get("SlimFaas-Element-Id"))
				load.mu.Unlock()
			}
		})
	}
	return load
}

// waitForAccepted waits until n async calls have been accepted.
func (load *backgroundLoad) waitForAccepted(t *testing.T, n int) {
	t.Helper()
	eventually(t, fmt.Sprintf("%d async calls are accepted", n), func() error {
		if accepted := load.asyncAccepted.Load(); accepted < int64(n) {
			return fmt.Errorf("%d are", accepted)
		}
		return nil
	})
}

// stopAndVerify stops the callers. It checks that no sync call failed and that every accepted async call
// succeeds.
func (load *backgroundLoad) stopAndVerify(t *testing.T, description string) {
	t.Helper()
	close(load.stop)
	load.callers.Wait()
	if len(load.syncFailures) > 0 {
		t.Errorf("%s: %d of %d warm calls failed, the first: %s",
			description, len(load.syncFailures), load.syncSent.Load(), load.syncFailures[0])
	}
	ids := make(chan string)
	var lostCalls atomic.Int64
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for id := range ids {
				if err := waitForCallSuccess(id); err != nil {
					if lostCalls.Add(1) == 1 {
						t.Errorf("%s: accepted call %s did not succeed: %v", description, id, err)
					}
				}
			}
		})
	}
	for _, id := range load.acceptedIDs {
		ids <- id
	}
	close(ids)
	wg.Wait()
	t.Logf("figure %s: %d warm calls, %d failed; %d async calls accepted, %d lost; %d refused and sent again", description,
		load.syncSent.Load(), len(load.syncFailures), len(load.acceptedIDs), lostCalls.Load(), load.asyncRefused.Load())
}

// testComponentCrashes kills each component in turn under load.
func testComponentCrashes(t *testing.T, s *stack) {
	s.createFunction(t, "busy", nil)
	waitUntilDiscovered(t, "busy")
	if err := callHello("busy"); err != nil {
		t.Fatal(err)
	}
	calls := sizeForRun(300, 2000)
	for _, victim := range []struct {
		name          string
		findContainer func(clusterInfo) string
	}{
		{"the leading queue node", func(i clusterInfo) string { return s.listContainers(t, i.Queue.Leader, "running")[0] }},
		{"an edge", func(clusterInfo) string { return s.listContainers(t, "edge", "running")[0] }},
		{"the leading scaler", func(i clusterInfo) string { return s.findLeadingScaler(t, i) }},
		{"docker-driver", func(clusterInfo) string { return s.listContainers(t, "docker-driver", "running")[0] }},
	} {
		t.Run(victim.name, func(t *testing.T) {
			id := victim.findContainer(s.waitUntilHealthy(t))
			load := startLoad("busy", calls)
			load.waitForAccepted(t, calls/3)
			s.killProcess(t, id)
			load.waitForAccepted(t, calls)
			s.waitUntilHealthy(t) // the edge that serves the results may be restarting
			load.stopAndVerify(t, "kill -9 of "+victim.name)
		})
	}
	t.Run("sleeping functions are called right after docker-driver died", func(t *testing.T) {
		testColdStartsAfterDriverCrash(t, s)
	})
}

// testColdStartsAfterDriverCrash calls many sleeping functions at once, first on a healthy installation and
// then just after killing docker-driver, and compares the slowest calls. The time that the engine takes to start
// the functions does not count, because it differs by seconds between two rounds.
func testColdStartsAfterDriverCrash(t *testing.T, s *stack) {
	n := sizeForRun(8, 20)
	measureSlowestColdStart := func(prefix string, beforeCalls func()) time.Duration {
		names, ids := make([]string, n), make([]string, n)
		for i := range n {
			names[i] = fmt.Sprintf("%s-%d", prefix, i)
			ids[i] = s.createFunction(t, names[i], nil)
		}
		waitUntilDiscovered(t, names...)
		beforeCalls()
		latencies, callErrs := make([]time.Duration, n), make([]error, n)
		var wg sync.WaitGroup
		for i, name := range names {
			wg.Go(func() {
				startedAt := time.Now()
				callErrs[i] = callHello(name)
				latencies[i] = time.Since(startedAt)
			})
		}
		wg.Wait()
		if err := errors.Join(callErrs...); err != nil {
			t.Error(err)
		}
		t.Logf("figure %d sleeping functions called at once, %s: median %v, slowest %v",
			n, prefix, testkit.Percentile(latencies, 50).Round(time.Millisecond), slices.Max(latencies).Round(time.Millisecond))
		var slowest time.Duration
		for i, id := range ids {
			eventually(t, "the engine has completed the start", func() error {
				if s.socket.startDuration(id) == 0 {
					return errNotYet
				}
				return nil
			})
			slowest = max(slowest, latencies[i]-s.socket.startDuration(id))
		}
		return slowest
	}
	s.waitUntilHealthy(t)
	slowestWhenHealthy := measureSlowestColdStart("usual", func() {})
	driverID := s.listContainers(t, "docker-driver", "running")[0]
	slowestAfterCrash := measureSlowestColdStart("driverless", func() { s.killProcess(t, driverID) })
	testkit.CheckDuration(t, "slowest cold start after the crash, without the engine's start", slowestAfterCrash,
		slowestWhenHealthy+2*time.Second)
}

// testQueuePartition disconnects the queue leader from the network under load.
func testQueuePartition(t *testing.T, s *stack) {
	testkit.SkipIfShort(t)
	s.createFunction(t, "cut", nil)
	waitUntilDiscovered(t, "cut")
	if err := callHello("cut"); err != nil {
		t.Fatal(err)
	}
	node := s.waitUntilHealthy(t).Queue.Leader
	id := s.listContainers(t, node, "running")[0]
	calls := sizeForRun(300, 2000)
	load := startLoad("cut", calls)
	load.waitForAccepted(t, calls/3)
	s.docker(t, "network", "disconnect", "slimfaas", id)
	load.waitForAccepted(t, calls)
	s.docker(t, "network", "connect", "--alias", node, "slimfaas", id)
	load.stopAndVerify(t, "a partition of the leading queue node")
	s.waitUntilHealthy(t)
}
