package faults

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// A function needs 8 replicas for its load. An edge is killed, then the leading scaler, then a majority of the queue
// nodes. Finally the bus is cut and all scalers restart, so that none knows the load. The function must never have
// fewer replicas, and must be able to scale up within 3 s of a new leader.
func TestChaosUnknownLoadCausesNoScaleDown(t *testing.T) {
	harness.TimedParallel(t)
	chaos := harness.NewChaos(t)
	const function = "guarded"
	c, links := startWithBusLinks(t,
		harness.NewRecords(t).FunctionsYAML(harness.Function{
			Name: function,
			Annotations: map[string]string{
				"Scale": `{"ReplicaMax":16,"Target":{"Concurrency":8},"Behavior":{"ScaleDown":{"StabilizationWindowSeconds":3}}}`,
			},
		}))
	load := &harness.CallerPool{}
	load.Call = func(caller int) error { // fail over to the other edge
		var errs error
		for attempt := range 20 {
			status, body, err := c.Get((caller+attempt)%2, "/function/"+function+"/?ms=500")
			err = harness.CheckStatus(status, 200, body, err)
			if err == nil {
				return nil
			}
			errs = errors.Join(errs, err)
			harness.Sleep(50 * time.Millisecond)
		}
		return errs
	}
	// 60 concurrent calls need 8 replicas, even with some measurement noise.
	load.Resize(60)
	// The scaler may overshoot by two replicas and keep them.
	c.Eventually(time.Minute, "the number of replicas is stable", func() error {
		explanation, err := harness.ExplainScaling(c, 0, function)
		if n := c.Replicas(function); err == nil &&
			(explanation.Scaling.Signals[0].Unknown != "" || explanation.Scaling.Replicas != n || n < 8 || n > 10) {
			err = fmt.Errorf("%d: %+v", n, explanation.Scaling)
		}
		return err
	})

	readyReplicas := func() (count int, isKnown bool) {
		status, body, err := c.Get(0, "/status-function/"+function)
		var functionStatus struct{ NumberReady int }
		isKnown = err == nil && status == http.StatusOK && json.Unmarshal(body, &functionStatus) == nil
		return functionStatus.NumberReady, isKnown
	}
	c.Eventually(time.Minute, "the edge has 8 ready replicas", func() error {
		if count, _ := readyReplicas(); count < 8 {
			return fmt.Errorf("it has %d", count)
		}
		return nil
	})

	var monitor sync.WaitGroup
	stop, minReplicasSeen := make(chan struct{}), 8
	monitor.Go(func() {
		for ; ; harness.Sleep(50 * time.Millisecond) {
			select {
			case <-stop:
				return
			default:
			}
			minReplicasSeen = min(minReplicasSeen, c.Replicas(function))
			// A draining replica still runs but serves no new calls, so check the ready count too.
			if count, isKnown := readyReplicas(); isKnown {
				minReplicasSeen = min(minReplicasSeen, count)
			}
		}
	})
	letFaultPersist := func(duration time.Duration) {
		if chaos.IsFullSize {
			duration = 2 * time.Minute
		}
		harness.Sleep(duration)
	}

	c.Kill("edge-1")
	letFaultPersist(5 * time.Second)

	leader := c.ScalerLeader(0)
	killedAt := time.Now() // the successor may lead before Kill returns
	c.Kill(leader)
	load.Resize(12 * 8)
	c.Eventually(30*time.Second, "the new leader reports that the load is unknown", func() error {
		explanation, err := harness.ExplainScaling(c, 0, function)
		if err == nil && explanation.Scaling.Signals[0].Unknown == "" {
			err = fmt.Errorf("%+v", explanation)
		}
		return err
	})
	harness.WaitForReplicas(c, function, func(n int) bool { return n > 10 })
	electedAt := firstScalerLogTime(t, c, killedAt, "publishing the function table")
	scaledAt := firstScalerLogTime(t, c, killedAt, "fn="+function+" from=")
	chaos.CheckDuration(t, "from a new leader to more replicas", scaledAt.Sub(electedAt), 3*time.Second)
	letFaultPersist(0)

	c.Kill("queue-0")
	c.Kill("queue-1")
	letFaultPersist(5 * time.Second)

	links.Cut()
	c.Kill("scaler-0")
	c.Kill("scaler-1")
	letFaultPersist(25 * time.Second) // until a scaler leads again and its grace period is over
	links.Heal()
	letFaultPersist(5 * time.Second)
	close(stop)
	monitor.Wait()
	if minReplicasSeen < 8 {
		t.Errorf("it had %d replicas for a while, and its calls need 8", minReplicasSeen)
	}
	load.StopAndCheck(t, "calls")
}

// firstScalerLogTime returns the time of the first scaler log line after notBefore that contains substr.
func firstScalerLogTime(t *testing.T, c *cluster.Cluster, notBefore time.Time, substr string) (earliest time.Time) {
	t.Helper()
	for _, name := range []string{"scaler-0", "scaler-1"} {
		for line := range strings.Lines(c.Log(name)) {
			text, found := strings.CutPrefix(line, "time=")
			if !found || !strings.Contains(line, substr) {
				continue
			}
			text, _, _ = strings.Cut(text, " ")
			if loggedAt, err := time.Parse(time.RFC3339, text); err == nil && loggedAt.After(notBefore) &&
				(earliest.IsZero() || loggedAt.Before(earliest)) {
				earliest = loggedAt
			}
		}
	}
	if earliest.IsZero() {
		t.Errorf("no scaler has logged %q", substr)
	}
	return earliest
}
