package faults

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/harness"
)

// Applications and the databases they depend on have random idle timeouts, and calls arrive at random times.
// No call may fail, and no database may be stopped while its application is running.
func TestChaosDependenciesStopAfterTheirDependents(t *testing.T) {
	harness.LimitedParallel(t)
	chaos := harness.NewChaos(t)
	const pairs = 20
	recordExit := map[string]string{"RECORD_END": "1"}
	rounds := chaos.ChooseSize(1, 5)
	idle := func() string { return strconv.Itoa(1 + chaos.IntN(8)) }
	var functions []harness.Function
	for i := range pairs {
		app := map[string]string{"DependsOn": fmt.Sprintf("db-%d", i), "TimeoutSecondBeforeSetReplicasMin": idle()}
		if i == 0 {
			app["ReplicasMin"] = "1" // always on, although its database is allowed to sleep
		}
		db := map[string]string{"TimeoutSecondBeforeSetReplicasMin": idle()}
		functions = append(functions,
			harness.Function{Name: fmt.Sprintf("app-%d", i), Annotations: app, Env: recordExit}, harness.Function{
				Name: fmt.Sprintf("db-%d", i), Annotations: db, Env: recordExit,
			})
	}
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{Queues: 1, Functions: rec.FunctionsYAML(functions...)})
	var callers sync.WaitGroup
	for i := range pairs {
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
	for i := 1; i < pairs; i++ {
		c.Eventually(time.Minute, "the pair sleeps", harness.AsleepCondition(c, fmt.Sprintf("db-%d", i)))
	}
	slept := 0
	for i := range pairs {
		app := rec.All(t, fmt.Sprintf("app-%d", i))
		for _, r := range rec.All(t, fmt.Sprintf("db-%d", i)) {
			if r.Phase != "term" {
				continue
			}
			slept++
			if pid := processAliveAt(app, r.AtMs); pid != 0 {
				t.Errorf("the database of pair %d was stopped while process %d of its application was running", i, pid)
			}
		}
	}
	if slept < pairs-1 {
		t.Errorf("%d databases have slept", slept)
	}
	t.Logf("%d pairs, %d calls each, %d database stops", pairs, rounds, slept)
}

// processAliveAt returns the pid of a process that was running at atMs according to the records, or 0.
func processAliveAt(lines []harness.Record, atMs int64) int {
	living := map[int]bool{}
	for _, r := range lines {
		switch {
		case r.AtMs >= atMs:
		case r.Phase == "listen":
			living[r.PID] = true
		case r.Phase == "gone":
			delete(living, r.PID)
		}
	}
	for pid := range living {
		return pid
	}
	return 0
}
