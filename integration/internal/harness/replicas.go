package harness

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

// ScalingExplanation is the response of /explain, which says why a function has its current number of
// replicas, for a function that scales with its load.
type ScalingExplanation struct {
	Replicas struct{ Wanted, Ready, Draining int }
	Reason   string
	Awaited  []string // dependencies that must be ready before the function starts
	Scaling  *struct {
		// Wanted is the replica count that the load alone calls for. Replicas is the resulting count after
		// the rules in Limits have been applied.
		Wanted, Replicas int
		Suggested        bool // the count is only reported, not applied
		// Signals are the load measurements. Unknown says why a signal has no value.
		Signals []struct{ Formula, Unknown string }
		// Limits are the rules that changed the count. Words is the rule's human-readable description.
		Limits  []struct{ Name, Words string }
		Changes []struct {
			From, To int
			Reason   string
		}
	}
}

// ExplainScaling fetches /explain for a function. It returns an error if the response has no scaling signals
// yet.
func ExplainScaling(c *cluster.Cluster, edgeIndex int, function string) (explanation ScalingExplanation, err error) {
	status, body, err := c.Get(edgeIndex, "/explain/"+function)
	if err := CheckStatus(status, 200, body, err); err != nil {
		return explanation, err
	}
	if err := json.Unmarshal(body, &explanation); err != nil || explanation.Scaling == nil ||
		len(explanation.Scaling.Signals) == 0 {
		return explanation, fmt.Errorf("%w: %s", errNoScalingSignals, body)
	}
	return explanation, nil
}

var errNoScalingSignals = fmt.Errorf("no load is known")

// WaitForReadyReplicas waits until the function's status shows exactly wantCount ready replicas.
func WaitForReadyReplicas(c *cluster.Cluster, function string, wantCount int) {
	c.Eventually(30*time.Second, fmt.Sprintf("%d ready replicas of %s", wantCount, function), func() error {
		status, body, err := c.Get(0, "/status-function/"+function)
		if err := CheckStatus(status, 200, body, err); err != nil {
			return err
		}
		var s struct{ NumberReady int }
		if err := json.Unmarshal(body, &s); err != nil {
			return err
		}
		if s.NumberReady != wantCount {
			return fmt.Errorf("%s", body)
		}
		return nil
	})
}

// WaitForReplicas waits until the number of the function's running processes, whether ready or not, satisfies
// isWantedCount.
func WaitForReplicas(c *cluster.Cluster, function string, isWantedCount func(n int) bool) {
	c.Eventually(2*time.Minute, "the replicas of "+function, func() error {
		if n := c.Replicas(function); !isWantedCount(n) {
			explanation, err := ExplainScaling(c, 0, function)
			return fmt.Errorf("it has %d: %s, %+v %w", n, explanation.Reason, explanation.Scaling, err)
		}
		return nil
	})
}

// Exactly returns a predicate that accepts only n.
func Exactly(n int) func(int) bool { return func(got int) bool { return got == n } }

// AsleepCondition returns a check for Cluster.Eventually that succeeds when the function has scaled to zero,
// that is, has no running replica.
func AsleepCondition(c *cluster.Cluster, function string) func() error {
	return func() error {
		if n := c.Replicas(function); n > 0 {
			_, explanation, _ := c.Get(0, "/explain/"+function)
			return fmt.Errorf("%d replicas: %s", n, explanation)
		}
		return nil
	}
}

// SetScale overrides the function's number of replicas for two minutes.
func SetScale(t *testing.T, c *cluster.Cluster, function string, replicaCount int) {
	t.Helper()
	c.Eventually(15*time.Second, fmt.Sprintf("PUT /scale %d", replicaCount), func() error {
		body, _ := json.Marshal(map[string]int{"Replicas": replicaCount, "ForSeconds": 120})
		status, respBody, err := c.Do(0, http.MethodPut, "/scale/"+function,
			http.Header{"Content-Type": {"application/json"}}, body)
		return CheckStatus(status, 200, respBody, err)
	})
}
