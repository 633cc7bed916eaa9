package harness

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// ScalingExplanation is the response of /explain for a function that scales with its load.
type ScalingExplanation struct {
	Replicas struct{ Wanted, Ready, Draining int }
	Reason   string
	Awaited  []string
	Scaling  *struct {
		Wanted, Replicas int
		Suggested        bool
		Signals          []struct{ Formula, Unknown string }
		Limits           []struct{ Name, Words string }
		Changes          []struct {
			From, To int
			Reason   string
		}
	}
}

// ExplainScaling fetches /explain for a function. It returns an error if the response has no scaling signals
// yet.
func ExplainScaling(c *cluster.Cluster, edge int, function string) (explanation ScalingExplanation, err error) {
	status, body, err := c.Get(edge, "/explain/"+function)
	if err := CheckStatus(status, 200, body, err); err != nil {
		return explanation, err
	}
	if err := json.Unmarshal(body, &explanation); err != nil || explanation.Scaling == nil ||
		len(explanation.Scaling.Signals) == 0 {
		return explanation, fmt.Errorf("%w: %s", errNoScaling, body)
	}
	return explanation, nil
}

var errNoScaling = fmt.Errorf("no load is known")

// WaitForReadyReplicas waits until the function's status shows exactly n ready replicas.
func WaitForReadyReplicas(c *cluster.Cluster, function string, n int) {
	c.Eventually(30*time.Second, fmt.Sprintf("%d ready replicas of %s", n, function), func() error {
		status, body, err := c.Get(0, "/status-function/"+function)
		if err := CheckStatus(status, 200, body, err); err != nil {
			return err
		}
		var s struct{ NumberReady int }
		if err := json.Unmarshal(body, &s); err != nil {
			return err
		}
		if s.NumberReady != n {
			return fmt.Errorf("%s", body)
		}
		return nil
	})
}

// WaitForReplicas waits until ok accepts the number of the function's running processes.
func WaitForReplicas(c *cluster.Cluster, function string, ok func(n int) bool) {
	c.Eventually(2*time.Minute, "the replicas of "+function, func() error {
		if n := c.Replicas(function); !ok(n) {
			explanation, err := ExplainScaling(c, 0, function)
			return fmt.Errorf("it has %d: %s, %+v %w", n, explanation.Reason, explanation.Scaling, err)
		}
		return nil
	})
}

// Exactly returns a predicate that accepts only n.
func Exactly(n int) func(int) bool { return func(got int) bool { return got == n } }

// CheckAsleep returns a check for Cluster.Eventually that succeeds when the function has no running replica.
func CheckAsleep(c *cluster.Cluster, function string) func() error {
	return func() error {
		if n := c.Replicas(function); n > 0 {
			_, why, _ := c.Get(0, "/explain/"+function)
			return fmt.Errorf("%d replicas: %s", n, why)
		}
		return nil
	}
}

// SetScale overrides the function's number of replicas for two minutes.
func SetScale(t *testing.T, c *cluster.Cluster, function string, n int) {
	t.Helper()
	c.Eventually(15*time.Second, fmt.Sprintf("PUT /scale %d", n), func() error {
		body, _ := json.Marshal(map[string]int{"Replicas": n, "ForSeconds": 120})
		status, respBody, err := c.Do(0, http.MethodPut, "/scale/"+function,
			http.Header{"Content-Type": {"application/json"}}, body)
		return CheckStatus(status, 200, respBody, err)
	})
}
