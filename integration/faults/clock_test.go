package faults

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func TestSkewedQueueNodeIsReportedAndDoesNotLead(t *testing.T) {
	harness.LimitedParallel(t)
	const skewedNode = "queue-0"
	binaries := harness.NewQueueBinarySelector(t)
	binaries.Use(cluster.WithShiftedClock(t, filepath.Join(cluster.Bin(), "queue"), harness.ClockShift), skewedNode)
	c := cluster.Start(t, cluster.Options{
		Prelude:   map[string]string{"queue": binaries.PreExecScript()},
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "work"}),
	})
	data := harness.DataClient{T: t, Cluster: c, Edge: 0}
	data.Expect("POST sets/week?ttl=604800000", "x", http.StatusOK, harness.AnyBody)

	const wantProblem = "The clock of queue node queue-0 is ahead."
	c.Eventually(30*time.Second, "ls reports the skew", func() error {
		ls := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "slimfaas"), "ls")
		ls.Env = append(c.Env(), "SLIMFAAS_URL="+c.URL(0))
		out, _ := ls.CombinedOutput() // the exit code may be nonzero because of the problem
		if !strings.Contains(string(out), wantProblem) {
			return fmt.Errorf("%w: %s", harness.ErrConditionNotMet, out)
		}
		return nil
	})
	admin := harness.NewQueueAdmin(t, c)
	if out := admin.MustRun("status"); !strings.Contains(out, "clock is 720h0m0s ahead") {
		t.Errorf("queue status does not name the skew:\n%s", out)
	}
	if out, err := admin.Run("transfer", "--to", skewedNode, "--wait", "3s"); err == nil ||
		!strings.Contains(out, "its clock is off") {
		t.Errorf("queue transfer to the skewed node: %v\n%s", err, out)
	}

	for range 2 {
		c.Kill(harness.WaitForHealthyQueue(c, 30*time.Second).GetLeader())
		if call := harness.CheckDelayedCalls(t, c, "key"); time.Until(call.EnqueuedAt) > time.Minute {
			t.Errorf("a call was accepted at %s", call.EnqueuedAt)
		}
	}
	data.Expect("GET sets/week", "", http.StatusOK, "x")
	c.WaitForAgreement(30 * time.Second)
	if log := c.Log(skewedNode); !strings.Contains(log, "clocks of two nodes differ") ||
		strings.Contains(log, "dispatching") {
		t.Errorf("the skewed node should warn, and never dispatch:\n%s", log)
	}
}

func TestSingleNodeRecoversFromClockThatWasAhead(t *testing.T) {
	harness.LimitedParallel(t)
	binaries := harness.NewQueueBinarySelector(t)
	binaries.Use(cluster.WithShiftedClock(t, filepath.Join(cluster.Bin(), "queue"), harness.ClockShift), "queue-0")
	c := cluster.Start(t, cluster.Options{
		Queues:    1,
		Prelude:   map[string]string{"queue": binaries.PreExecScript()},
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "work"}),
		Extra:     "jobs:\n  hello:\n    command: [echo, hello]\n    annotations: {SlimFaas/Job: \"true\"}\n",
	})
	harness.JobClient{T: t, Cluster: c}.WaitForJob("hello")
	status, body, err := c.Do(0, http.MethodPost, "/job-schedules/hello", harness.JSONHeader,
		[]byte(`{"Schedule":"* * * * *"}`))
	harness.Must(t, harness.CheckStatus(status, http.StatusCreated, body, err))
	shortDelayID, longDelayID := harness.EnqueueWork(c, "3s", ""), harness.EnqueueWork(c, "1h", "early")

	binaries.Use("", "queue-0")
	harness.RestartQueueNode(c, "queue-0")
	if call := harness.CheckDelayedCalls(t, c, "late"); time.Until(call.EnqueuedAt) > time.Minute {
		t.Errorf("a call was accepted at %s", call.EnqueuedAt)
	}
	harness.WaitForCallState(c, shortDelayID, "Succeeded")
	harness.WaitForCallState(c, longDelayID, "Waiting")
	if repeatedID := harness.EnqueueWork(c, "1h", "early"); repeatedID != longDelayID {
		t.Errorf("the idempotency key gave the calls %s and %s", longDelayID, repeatedID)
	}
	data := harness.DataClient{T: t, Cluster: c, Edge: 0}
	data.Expect("POST sets/long?ttl=3600000", "x", http.StatusOK, harness.AnyBody)
	data.Expect("POST sets/short?ttl=500", "x", http.StatusOK, harness.AnyBody)
	data.WaitForExpiry("sets/short")
	data.Expect("GET sets/long", "", http.StatusOK, "x")
	if os.Getenv("SLIMFAAS_FULL") == "1" { // the next due time is up to a minute away
		c.Eventually(90*time.Second, "the schedule starts a run", func() error {
			_, body, err := c.Get(0, "/job/hello")
			if err == nil && !strings.Contains(string(body), "Succeeded") {
				err = fmt.Errorf("%w: %s", harness.ErrConditionNotMet, body)
			}
			return err
		})
	}
}
