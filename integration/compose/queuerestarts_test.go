//go:build compose

package compose

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// testQueueRestarts restarts all queue nodes under traffic. The engine gives out addresses in the order of the starts,
// so the nodes often get each other's.
func testQueueRestarts(t *testing.T, s *stack) {
	testkit.SkipIfShort(t) // it restarts queue nodes, which is slow
	nodes := []string{"queue-0", "queue-1", "queue-2"}
	addresses := func() (list []string) {
		for _, node := range nodes {
			list = append(list, s.inspect(t, s.listContainers(t, node, "")[0]).NetworkSettings.Networks["slimfaas"].IPAddress)
		}
		return list
	}
	ctx, stopCalls := context.WithCancel(t.Context())
	defer stopCalls()
	var callers sync.WaitGroup
	var acceptedIDs [2][]string
	for i, edge := range []string{edgeURL, secondEdgeURL} {
		callers.Go(func() {
			for notify.Sleep(ctx, 200*time.Millisecond) {
				status, _, header := sendIgnoringError(http.MethodPost, edge+"/async-function/fibonacci1/hello/x", "")
				if status == http.StatusAccepted {
					acceptedIDs[i] = append(acceptedIDs[i], header.Get("SlimFaas-Element-Id"))
				}
			}
		})
	}
	restarts, moves := sizeForRun(2, 20), 0
	var slowest time.Duration
	for range restarts {
		before := addresses()
		s.compose(t, append([]string{"stop"}, nodes...)...)
		s.compose(t, append([]string{"start"}, nodes...)...)
		startedAt := time.Now()
		for _, edge := range []string{edgeURL, secondEdgeURL} {
			eventually(t, edge+" accepts a write", func() error {
				if status, body, _ := sendIgnoringError(http.MethodPost, edge+"/data/sets/restart", "x"); status != http.StatusOK {
					return fmt.Errorf("%d %s", status, body)
				}
				return nil
			})
		}
		slowest = max(slowest, time.Since(startedAt))
		s.waitUntilHealthy(t)
		if !slices.Equal(addresses(), before) {
			moves++
		}
	}
	t.Logf("figure nodes had other addresses after %d of %d restarts", moves, restarts)
	testkit.CheckDuration(t, "slowest recovery", slowest, 10*time.Second)
	stopCalls()
	callers.Wait()
	accepted := slices.Concat(acceptedIDs[:]...)
	t.Logf("figure %d async calls accepted", len(accepted))
	for _, id := range accepted {
		if err := waitForCallSuccess(id); err != nil {
			t.Fatalf("accepted call %s did not succeed: %v", id, err)
		}
	}
}
