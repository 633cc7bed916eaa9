package upgrade

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/history"
)

// Our edges read values in batches while the queue's leadership moves between nodes of both commits.
func TestValuesAreLinearizableBesideOlderQueueNodes(t *testing.T) {
	olderQueue := filepath.Join(requireBaseBinDir(t), "queue")
	binaries := harness.NewQueueBinarySelector(t)
	binaries.Use(olderQueue, "queue-0", "queue-1", "queue-2")
	c := cluster.Start(t, cluster.Options{
		Edges:     2,
		Prelude:   map[string]string{"queue": binaries.PreExecScript()},
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "work"}),
	})
	values := history.NewValues()
	var ids []string
	for i := range 20 {
		ids = append(ids, fmt.Sprint("order-", i))
	}
	ctx, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	var servedReads atomic.Int64
	for edge := range 2 {
		data := harness.DataClient{T: t, Cluster: c, Edge: edge}
		clients.Go(func() {
			for ; ctx.Err() == nil; harness.Sleep(10 * time.Millisecond) {
				servedReads.Add(int64(data.ReadValuesAtOnce(values, ids)))
			}
		})
		clients.Go(func() {
			for ; ctx.Err() == nil; harness.Sleep(5 * time.Millisecond) {
				putRandomValue(data, values, ids[rand.IntN(len(ids))])
			}
		})
	}
	awaitReads := func() (leader string) {
		leader = harness.WaitForHealthyQueue(c, time.Minute).GetLeader()
		want := servedReads.Load() + 1000
		c.Eventually(time.Minute, leader+" has served reads", func() error {
			if missing := want - servedReads.Load(); missing > 0 {
				return fmt.Errorf("%d are missing", missing)
			}
			return nil
		})
		return leader
	}
	// Each leader is killed and comes back with the other program, until both have led a mixed cluster.
	isUpgraded, hasLed := map[string]bool{}, map[bool]bool{}
	for leader := awaitReads(); len(hasLed) < 2; hasLed[isUpgraded[leader]] = true {
		isUpgraded[leader] = !isUpgraded[leader]
		binaries.Use(map[bool]string{false: olderQueue, true: filepath.Join(cluster.Bin(), "queue")}[isUpgraded[leader]], leader)
		harness.KillAll(t, c, leader)
		leader = awaitReads()
		t.Logf("%s leads; upgraded: %v", leader, isUpgraded)
	}
	stop()
	clients.Wait()
	harness.Must(t, values.Linearizable())
}

func putRandomValue(data harness.DataClient, values *history.Values, id string) {
	write := history.Access{
		Verb:  history.Put,
		Value: strconv.Itoa(rand.IntN(1 << 40)),
	}
	startedAt := time.Now()
	switch got := data.Do("POST sets/"+id, write.Value); {
	case got.OutcomeUnknown():
	case got.Status == http.StatusServiceUnavailable:
		return
	case got.Status == http.StatusOK:
		write.Status, write.ETag = got.Status, got.ETag()
	default:
		data.T.Errorf("POST sets/%s = %v, want 200 or 503", id, got)
	}
	values.Add(id, write, startedAt)
}
