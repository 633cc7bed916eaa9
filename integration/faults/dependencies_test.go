package integration

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// Applications and the databases they depend on have random idle timeouts, and calls arrive at random times.
// No call may fail, and no database may be stopped while its application is running.
func TestChaosDependenciesStopAfterTheirDependents(t *testing.T) {
	LimitedParallel(t)
	chaos := NewChaos(t)
	const pairs = 20
	recordExit := map[string]string{"RECORD_END": "1"}
	rounds := chaos.size(1, 5)
	idle := func() string { return strconv.Itoa(1 + chaos.IntN(8)) }
	var functions []Function
	for i := range pairs {
		app := map[string]string{"DependsOn": fmt.Sprintf("db-%d", i), "TimeoutSecondBeforeSetReplicasMin": idle()}
		if i == 0 {
			app["ReplicasMin"] = "1" // always on, although its database is allowed to sleep
		}
		db := map[string]string{"TimeoutSecondBeforeSetReplicasMin": idle()}
		functions = append(functions,
			Function{name: fmt.Sprintf("app-%d", i), annotations: app, env: recordExit}, Function{name: fmt.Sprintf("db-%d", i), annotations: db, env: recordExit})
	}
	rec := NewRecords(t)
	c := cluster.Start(t, cluster.Options{Queues: 1, Functions: rec.functionsYAML(functions...)})
	var callers sync.WaitGroup
	for i := range pairs {
		random := rand.New(rand.NewPCG(chaos.Uint64(), uint64(i)))
		callers.Go(func() {
			for round := range rounds {
				Sleep(time.Duration(random.IntN(15_000)) * time.Millisecond)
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
		c.Eventually(time.Minute, "the pair sleeps", checkAsleep(c, fmt.Sprintf("db-%d", i)))
	}
	slept := 0
	for i := range pairs {
		app := rec.all(t, fmt.Sprintf("app-%d", i))
		for _, r := range rec.all(t, fmt.Sprintf("db-%d", i)) {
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
	t.Logf("%d pairs, %d calls each, %d ends of databases", pairs, rounds, slept)
}

// processAliveAt returns the pid of a process that was running at atMs according to the records, or 0.
func processAliveAt(lines []Record, atMs int64) int {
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

// Fifty calls wake functions whose health check passes two seconds before their routes work. No call may be
// lost.
func TestChaosColdCalls(t *testing.T) {
	chaos := NewChaos(t)
	if !chaos.full {
		t.Skip("runs with make chaos")
	}
	const functions = 10
	slowRoutes, shortIdle := map[string]string{"ROUTES_DELAY_MS": "2000"}, map[string]string{"TimeoutSecondBeforeSetReplicasMin": "1"}
	all := []Function{{
		name: "slow", env: map[string]string{"START_DELAY_MS": "12000"},
		annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "3"},
	}}
	for i := range functions {
		health := "contains: routes are up"
		if i%2 == 1 {
			health = "successThreshold: 4, periodSeconds: 1"
		}
		all = append(all, Function{name: fmt.Sprintf("late-%d", i), env: slowRoutes, annotations: shortIdle, health: health})
	}
	c := cluster.Start(t, cluster.Options{Queues: 1, Functions: NewRecords(t).functionsYAML(all...)})
	var callers sync.WaitGroup
	for i := range functions {
		callers.Go(func() {
			for round := range chaos.size(1, 5) {
				name := fmt.Sprintf("late-%d", i)
				c.Eventually(time.Minute, "it sleeps", checkAsleep(c, name))
				if status, body, err := c.Get(0, "/function/"+name+"/x"); err != nil || status != 200 {
					t.Errorf("round %d, %s: %d %s, %v", round, name, status, body, err)
				}
			}
		})
	}
	callers.Go(func() { callHonoringRetryAfter(t, c, "slow", 3*time.Second) })
	callers.Wait()
}

// A thousand callers with sessions use five replicas through two edges. No caller may switch replicas while
// its replica is ready, and adding a replica may not move a caller that sends a cookie or session header.
func TestChaosSessions(t *testing.T) {
	chaos := NewChaos(t)
	if !chaos.full {
		t.Skip("runs with make chaos")
	}
	const replicas = 5
	var functions []Function
	kinds := map[string]string{"bycookie": "cookie", "byclient": "client", "byheader": "header:X-Session"}
	for name, kind := range kinds {
		fiveReplicas := map[string]string{"SessionAffinity": kind, "ReplicasAtStart": "5", "ReplicasMin": "5"}
		functions = append(functions, Function{name: name, annotations: fiveReplicas})
	}
	c := cluster.Start(t, cluster.Options{Queues: 1, Edges: 2, Functions: NewRecords(t).functionsYAML(functions...)})
	for name, kind := range kinds {
		waitForReadyReplicas(c, name, replicas)
		urls := []string{c.URL(0) + "/function/" + name + "/x", c.URL(1) + "/function/" + name + "/x"}
		clients := make([]*sessionClient, chaos.size(100, 1000))
		forEachClient := func(visit func(*sessionClient) error) {
			var callers sync.WaitGroup
			for first := range 32 {
				callers.Go(func() {
					for i := first; i < len(clients); i += 32 {
						if clients[i] == nil {
							clients[i] = newSessionClient(i)
						}
						if err := visit(clients[i]); err != nil {
							t.Errorf("%s, visitor %d: %v", name, i, err)
						}
					}
				})
			}
			callers.Wait()
		}
		forEachClient(func(v *sessionClient) error { return v.callSameReplica(t.Context(), 6, urls...) })
		setScale(t, c, name, replicas+1)
		waitForReadyReplicas(c, name, replicas+1)
		forEachClient(func(v *sessionClient) error { return v.call(t.Context(), urls[0]) })
		moved := 0
		for _, v := range clients {
			moved += v.moves
		}
		maxMoved := 0
		if kind == "client" {
			maxMoved = 2 * len(clients) / (replicas + 1)
		}
		if moved > maxMoved {
			t.Errorf("%s: a new replica moved %d of %d callers, at most %d may", name, moved, len(clients), maxMoved)
		}
		t.Logf("%s: %d callers, a new replica moved %d", name, len(clients), moved)
	}
}
