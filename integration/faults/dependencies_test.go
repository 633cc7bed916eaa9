package faults

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// Applications and the databases they depend on have random idle timeouts, and calls arrive at random times.
// No call may fail, and no database may be stopped while its application is running.
func TestChaosDependenciesStopAfterTheirDependents(t *testing.T) {
	harness.LimitedParallel(t)
	chaos := harness.NewChaos(t)
	const pairCount = 20
	recordExitEnv := map[string]string{"RECORD_END": "1"}
	rounds := chaos.ChooseSize(1, 5)
	randomIdleTimeout := func() string { return strconv.Itoa(1 + chaos.IntN(8)) }
	var functions []harness.Function
	for i := range pairCount {
		app := map[string]string{
			"DependsOn": fmt.Sprintf("db-%d", i), "TimeoutSecondBeforeSetReplicasMin": randomIdleTimeout(),
		}
		if i == 0 {
			app["ReplicasMin"] = "1" // always on, although its database is allowed to sleep
		}
		db := map[string]string{"TimeoutSecondBeforeSetReplicasMin": randomIdleTimeout()}
		functions = append(functions,
			harness.Function{Name: fmt.Sprintf("app-%d", i), Annotations: app, Env: recordExitEnv}, harness.Function{
				Name:        fmt.Sprintf("db-%d", i),
				Annotations: db,
				Env:         recordExitEnv,
			})
	}
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{Queues: 1, Functions: rec.FunctionsYAML(functions...)})
	var callers sync.WaitGroup
	for i := range pairCount {
		random := rand.New(rand.NewPCG(chaos.Uint64(), uint64(i)))
		callers.Go(func() {
			for round := range rounds {
				harness.Sleep(time.Duration(random.IntN(15_000)) * time.Millisecond)
				path := fmt.Sprintf("/function/app-%d/?ms=%d", i, random.IntN(3000))
				if i%4 == 1 {
					path = fmt.Sprintf("/function/app-%d/?stream=5&every=%d", i, random.IntN(2000))
				}
				if status, body, err := c.Get(0, path); err != nil || status != 200 {
					t.Errorf("round %d, pair %d: %d %s, %v", round, i, status, body, err)
				}
			}
		})
	}
	callers.Wait()
	for i := 1; i < pairCount; i++ {
		c.Eventually(time.Minute, "the pair sleeps", harness.AsleepCondition(c, fmt.Sprintf("db-%d", i)))
	}
	databaseStops := 0
	for i := range pairCount {
		app := rec.All(t, fmt.Sprintf("app-%d", i))
		for _, r := range rec.All(t, fmt.Sprintf("db-%d", i)) {
			if r.Phase != "term" {
				continue
			}
			databaseStops++
			if pid := processAliveAt(app, r.AtMs); pid != 0 {
				t.Errorf("the database of pair %d was stopped while process %d of its application was running", i, pid)
			}
		}
	}
	if databaseStops < pairCount-1 {
		t.Errorf("%d databases have slept", databaseStops)
	}
	t.Logf("%d pairs, %d calls each, %d database stops", pairCount, rounds, databaseStops)
}

// processAliveAt returns the pid of a process that was running at atMs according to the records, or 0.
func processAliveAt(records []harness.Record, atMs int64) int {
	runningPIDs := map[int]bool{}
	for _, r := range records {
		switch {
		case r.AtMs >= atMs:
		case r.Phase == "listen":
			runningPIDs[r.PID] = true
		case r.Phase == "gone":
			delete(runningPIDs, r.PID)
		}
	}
	for pid := range runningPIDs {
		return pid
	}
	return 0
}
