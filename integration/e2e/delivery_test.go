package e2e

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/history"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// This test sends 5,000 calls from 32 clients while the queue leader, an edge and the scaler leader are
// killed in turn, for three rounds.
func TestAcceptedCallsSurviveRepeatedKills(t *testing.T) {
	const calls, clients = 5000, 32
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{
		Edges:   2,
		Scalers: 2,
		Functions: rec.FunctionsYAML(harness.Function{
			Name: "work",
			Annotations: map[string]string{
				"NumberParallelRequest": "64", "NumberParallelRequestPerPod": "64", "TimeoutSecondBeforeSetReplicasMin": "600",
			},
		}),
	})
	var ledger history.Ledger
	var callsStarted atomic.Int64
	var wg sync.WaitGroup
	start := time.Now()
	for client := range clients {
		wg.Go(func() {
			for {
				n := int(callsStarted.Add(1)) - 1
				if n >= calls {
					return
				}
				// Like a real client, retry a rejected call later under a new key.
				for attempt := 0; ; attempt++ {
					a := harness.Enqueue(c, (client+attempt)%2, "work", fmt.Sprintf("%d-%d", n, attempt), "&ms=5")
					ledger.Add(a)
					if a.Outcome != history.None || attempt == 50 {
						break
					}
					harness.Sleep(100 * time.Millisecond) // client backoff
				}
				// Spread the 5,000 calls over about 14 s, so that the kills happen under load.
				if aheadOfSchedule := time.Duration(n)*2800*time.Microsecond - time.Since(start); aheadOfSchedule > 0 {
					harness.Sleep(aheadOfSchedule)
				}
			}
		})
	}
	for round := range 3 {
		for _, pickVictim := range []func() string{
			func() string { return c.QueueLeader(1) },
			func() string { return "edge-0" },
			func() string { return c.ScalerLeader(1) },
		} {
			name := pickVictim()
			c.Kill(name)
			t.Logf("round %d: killed %s at %v", round, name, time.Since(start).Round(time.Millisecond))
			c.Eventually(15*time.Second, name+" is back", func() error {
				if c.PID(name) == 0 {
					return harness.ErrConditionNotMet
				}
				return nil
			})
			harness.Sleep(700 * time.Millisecond) // load between the kills
		}
	}
	wg.Wait()
	harness.CheckLedger(t, c, rec, "work", &ledger)
}

func TestCallsOfKilledEdgeAreRedeliveredWithinEightSeconds(t *testing.T) {
	parallelAfterSharedCluster(t)
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{
		Edges:     2,
		NoRestart: true,
		Functions: rec.FunctionsYAML(harness.Function{
			Name: "work",
			Annotations: map[string]string{
				"NumberParallelRequest": "8", "NumberParallelRequestPerPod": "8", "ReplicasMin": "1",
			},
		}),
	})
	// an edge can be ready before it has a delivery session with the queue
	c.Eventually(15*time.Second, "both edges deliver", func() error {
		info, err := c.Info(1)
		if err == nil && len(info.Edges) < 2 {
			err = fmt.Errorf("sessions of %v", info.Edges)
		}
		return err
	})
	harness.WaitForReadyEverywhere(t, c, "work", 1)
	const calls = 8
	hold := harness.NewHold(t)
	// Submit through the edge that will be killed. An edge delivers a call itself if the call need not wait.
	for n := range calls {
		if a := harness.Enqueue(c, 0, "work", fmt.Sprintf("%d-0", n), hold.Query()); a.Outcome != history.OK {
			t.Fatalf("async call %d to work = %+v, want it accepted", n, a)
		}
	}
	hold.WaitForCalls(rec, "work", calls)
	killedAt := time.Now()
	c.Kill("edge-0")
	firstRedelivery := hold.WaitForCalls(rec, "work", calls+1)[calls]
	hold.Release()
	redeliveryDelay := time.UnixMilli(firstRedelivery.AtMs).Sub(killedAt)
	testkit.CheckDuration(t, "redelivery_after_edge_kill", redeliveryDelay, 8*time.Second)
	if firstRedelivery.Header.Get("Slimfaas-Try-Number") != "1" {
		t.Errorf("the second delivery carries attempt number %q, want 1", firstRedelivery.Header.Get("Slimfaas-Try-Number"))
	}
}

func TestQueuedCallsWakeFunctionAndKeepItAwake(t *testing.T) {
	runOnSharedCluster(t, []harness.Function{
		{
			Name:        "backlog",
			Annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "1", "NumberParallelRequest": "1"},
		},
		// The retry comes after 12 s because the function must be asleep by then, and a new leader does not
		// scale down during its first 5 s. On a busy machine, only a later retry may find it asleep.
		{Name: "retry", Annotations: map[string]string{
			"TimeoutSecondBeforeSetReplicasMin": "1",
			"Configuration":                     `{"DefaultAsync":{"TimeoutRetries":[12,12,12,12,12],"HttpStatusRetries":[503]}}`,
		}},
	}, func(c *cluster.Cluster, rec harness.Records) {
		// Without the hold, the backlog could run empty between two submissions.
		hold := harness.NewHold(t)
		for n := range 8 { // one at a time, 500 ms each, which adds up to four idle timeouts
			if a := harness.Enqueue(c, 0, "backlog", fmt.Sprintf("%d-0", n), "&ms=500"+hold.Query()); a.Outcome != history.OK {
				t.Fatalf("async call %d to backlog = %+v, want it accepted", n, a)
			}
		}
		hold.Release()
		if a := harness.Enqueue(c, 0, "retry", "0-0", "&status=503"); a.Outcome != history.OK {
			t.Fatalf("async call to retry = %+v, want it accepted", a)
		}
		c.Eventually(30*time.Second, "the backlog is processed", func() error {
			if got := len(rec.Requests(t, "backlog")); got < 8 {
				return fmt.Errorf("%d of 8", got)
			}
			return nil
		})
		processStarts := 0
		for _, r := range rec.All(t, "backlog") {
			if r.Phase == "listen" {
				processStarts++
			}
		}
		if processStarts != 1 {
			t.Errorf("the function was started %d times, want 1: it must stay awake until the backlog is done", processStarts)
		}
		c.Eventually(30*time.Second, "the retry was made by a woken function", func() error {
			lines := rec.All(t, "retry")
			phases := ""
			for _, r := range lines {
				phases += r.Phase + " "
			}
			want := "start end listen start end "
			wasFirstRetry := strings.HasPrefix(phases, "listen "+want)
			if !strings.Contains(phases, want) || (testkit.EnforcesLimits() && !wasFirstRetry) {
				return fmt.Errorf("saw %q, want %q", phases, want)
			}
			return nil
		})
		c.Eventually(20*time.Second, "the backlog's function sleeps again", harness.AsleepCondition(c, "backlog"))
		c.Eventually(20*time.Second, "the retry's function sleeps again", harness.AsleepCondition(c, "retry"))
	})
}
