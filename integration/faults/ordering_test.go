package faults

import (
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const orderedFunctionYAML = `  shop:
    command: [node, %q, %q]
    health: {path: /health}
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "3"
      SlimFaas/NumberParallelRequest: "30"
      SlimFaas/SubscribeStream: orders
      SlimFaas/StreamMaxLength: "1000000"
      SlimFaas/Configuration: '{"DefaultAsync":{"TimeoutRetries":[0,1,0,1,0,1,0,1,0,1]}}'
`

// TestChaosOrderingKeys sends numbered steps, as calls and as messages, to three replicas that fail every tenth attempt
// and record the others in PostgreSQL. Edges and queue leaders are killed meanwhile. PostgreSQL must have every step,
// with the first records in order. A full run has 1,000 keys with 50 steps each.
func TestChaosOrderingKeys(t *testing.T) {
	harness.LimitedParallel(t)
	if _, err := exec.LookPath("node"); err != nil {
		t.Skip("node is not installed")
	}
	chaos := harness.NewChaos(t)
	keys := chaos.ChooseSize(32, 1000)
	steps := chaos.ChooseSize(8, 50)
	db := startStepsDatabase(t)
	script, err := filepath.Abs("testdata/record-steps.js")
	harness.Must(t, err)
	c := cluster.Start(t, cluster.Options{Edges: 2, Functions: fmt.Sprintf(orderedFunctionYAML, script, db)})
	harness.WaitForReadyReplicas(c, "shop", 3)
	harness.StreamClient{T: t, Cluster: c, Stream: "orders"}.WaitForSubscribers("shop")

	var senders sync.WaitGroup
	t.Cleanup(senders.Wait)
	var lastKey atomic.Int64
	for range min(keys, 250) {
		senders.Go(func() {
			for key := int(lastKey.Add(1)); key <= keys; key = int(lastKey.Add(1)) {
				sendSteps(t, c, key, steps)
			}
		})
	}
	rounds := chaos.ChooseSize(1, 4)
	for round := range rounds {
		db.waitForSteps(t, 2*keys*steps*(round+1)/(rounds+3))
		edge := fmt.Sprint("edge-", round%2)
		oldPID := c.PID(edge)
		harness.KillAll(t, c, edge, harness.WaitForHealthyQueue(c, time.Minute).GetLeader())
		harness.WaitForEdgeRestart(c, round%2, oldPID)
	}
	db.waitForSteps(t, 2*keys*steps)
	misplaced, err := db.query(`SELECT count(*) FROM (
		SELECT step, rank() OVER (PARTITION BY is_message, key ORDER BY min(id)) FROM steps GROUP BY is_message, key, step
	) AS firsts WHERE step <> rank`)
	if misplaced != "0" {
		t.Errorf("steps out of order: %s %v", misplaced, err)
	}
	summary, _ := db.query("SELECT count(*) || ' records from ' || count(DISTINCT replica) || ' replicas' FROM steps")
	t.Logf("%d steps, %s out of order, %s", 2*keys*steps, misplaced, summary)
	c.WaitForAgreement(time.Minute)
}

// sendSteps sends each step of a key until it is accepted, through alternating edges.
func sendSteps(t *testing.T, c *cluster.Cluster, key, steps int) {
	edge := key
	for step := 1; step <= steps; step++ {
		header := http.Header{"Slimfaas-Ordering-Key": {strconv.Itoa(key)}, "Idempotency-Key": {fmt.Sprint(key, "-", step)}}
		for _, route := range []string{"/async-function/shop/", "/publish-stream/orders/"} {
			err := cluster.Poll(t.Context(), time.Minute, func() error {
				edge++
				status, body, err := c.Do(edge%2, http.MethodPost, route+strconv.Itoa(step), header, nil)
				return harness.CheckStatus(status, http.StatusAccepted, body, err)
			})
			if err != nil && t.Context().Err() == nil {
				t.Errorf("step %d of key %d: %v", step, key, err)
			}
			if err != nil {
				return
			}
		}
	}
}

// stepsDatabase is the URL of a database with the table "steps".
type stepsDatabase string

func startStepsDatabase(t *testing.T) stepsDatabase {
	port := cluster.ReservePortRange(t, 1)
	server := exec.Command("sh", "-c", fmt.Sprintf("exec %s -F -h 127.0.0.1 -p %d", harness.NewPostgres(t), port))
	server.Dir = "/"
	harness.Must(t, server.Start())
	t.Cleanup(func() {
		_ = server.Process.Signal(syscall.SIGINT)
		_ = server.Wait()
	})
	db := stepsDatabase(fmt.Sprintf("postgresql://postgres@127.0.0.1:%d", port))
	harness.Must(t, cluster.Poll(t.Context(), time.Minute, func() error {
		_, err := db.query("CREATE TABLE steps (is_message bool, key int, step int, replica int, id serial)")
		return err
	}))
	return db
}

func (db stepsDatabase) query(sql string) (string, error) {
	out, err := exec.Command("psql", "-XAtc", sql, string(db)).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// waitForSteps waits until this many different steps are recorded, and fails if their number stops growing.
func (db stepsDatabase) waitForSteps(t *testing.T, want int) {
	t.Helper()
	interval := 50*time.Millisecond + time.Duration(want)*20*time.Microsecond // the query's cost grows likewise
	for recorded := 0; recorded < want; {
		previous := recorded
		err := testkit.Poll(t.Context(), 2*time.Minute, interval, func() error {
			out, _ := db.query("SELECT count(*) FROM (SELECT DISTINCT is_message, key, step FROM steps) AS recorded")
			recorded, _ = strconv.Atoi(out)
			if recorded < want {
				return fmt.Errorf("%s of %d steps are recorded", out, want)
			}
			return nil
		})
		if recorded <= previous {
			t.Fatal(err)
		}
	}
}
