package harness

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

// ClockShift is how far ahead of the real time a queue node's clock runs in the clock skew tests.
const ClockShift = 30 * 24 * time.Hour

// CallTiming is the part of an async call's status that depends on the clock.
type CallTiming struct {
	State      string
	EnqueuedAt time.Time
}

// EnqueueWork submits an async call to the function named "work" and returns its id. deliveryDelay (a
// duration such as "1h") and idempotencyKey, if not empty, set the headers SlimFaas-Delay and
// Idempotency-Key.
func EnqueueWork(c *cluster.Cluster, deliveryDelay, idempotencyKey string) (id string) {
	header := http.Header{}
	for name, value := range map[string]string{"SlimFaas-Delay": deliveryDelay, "Idempotency-Key": idempotencyKey} {
		if value != "" {
			header.Set(name, value)
		}
	}
	c.Eventually(30*time.Second, "a call is accepted", func() error {
		status, respHeader, body, err := c.Send(0, http.MethodPost, "/async-function/work/x", header, nil)
		id = respHeader.Get("SlimFaas-Element-Id")
		return CheckStatus(status, http.StatusAccepted, body, err)
	})
	return id
}

// WaitForCallState waits until an async call has the given state.
func WaitForCallState(c *cluster.Cluster, id, wantState string) (call CallTiming) {
	c.Eventually(30*time.Second, "the call is "+wantState, func() error {
		status, body, err := c.Get(0, "/async-calls/"+id)
		if err := CheckStatus(status, http.StatusOK, body, err); err != nil {
			return err
		}
		if err := json.Unmarshal(body, &call); err != nil || call.State == wantState {
			return err
		}
		return fmt.Errorf("%w: %s", ErrConditionNotMet, body)
	})
	return call
}

// CheckDelayedCalls checks that a call with a long delay keeps waiting, that a call with a short delay is
// delivered, and that idempotency keys are honored. It returns the call with the long delay.
func CheckDelayedCalls(t *testing.T, c *cluster.Cluster, idempotencyKey string) CallTiming {
	t.Helper()
	longDelayedID, startedAt := EnqueueWork(c, "1h", idempotencyKey), time.Now()
	WaitForCallState(c, EnqueueWork(c, "1s", ""), "Succeeded")
	if elapsed := time.Since(startedAt); elapsed < time.Second {
		t.Errorf("a call with a delay of 1s succeeded after %s", elapsed)
	}
	if repeatedID := EnqueueWork(c, "1h", idempotencyKey); repeatedID != longDelayedID {
		t.Errorf("the idempotency key gave the calls %s and %s", longDelayedID, repeatedID)
	}
	return WaitForCallState(c, longDelayedID, "Waiting")
}
