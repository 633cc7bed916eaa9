package harness

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// ClockShift is how far ahead a skewed node's clock runs.
const ClockShift = 30 * 24 * time.Hour

// TimedCall is the part of an async call's status that depends on the clock.
type TimedCall struct {
	State      string
	EnqueuedAt time.Time
}

// EnqueueWork submits an async call to the function "work" and returns its id. delay and key, if not empty,
// set SlimFaas-Delay and Idempotency-Key.
func EnqueueWork(c *cluster.Cluster, delay, key string) (id string) {
	header := http.Header{}
	for name, value := range map[string]string{"SlimFaas-Delay": delay, "Idempotency-Key": key} {
		if value != "" {
			header.Set(name, value)
		}
	}
	c.Eventually(30*time.Second, "a call is accepted", func() error {
		status, got, body, err := c.Send(0, http.MethodPost, "/async-function/work/x", header, nil)
		id = got.Get("SlimFaas-Element-Id")
		return CheckStatus(status, http.StatusAccepted, body, err)
	})
	return id
}

// WaitForCallState waits until an async call has the given state.
func WaitForCallState(c *cluster.Cluster, id, state string) (call TimedCall) {
	c.Eventually(30*time.Second, "the call is "+state, func() error {
		status, body, err := c.Get(0, "/async-calls/"+id)
		if err := CheckStatus(status, http.StatusOK, body, err); err != nil {
			return err
		}
		if err := json.Unmarshal(body, &call); err != nil || call.State == state {
			return err
		}
		return fmt.Errorf("%w: %s", ErrNotYet, body)
	})
	return call
}

// CheckDelaysWork checks that a long delay holds a call back, that a short delay expires, and that
// idempotency keys are honored. It returns the call with the long delay.
func CheckDelaysWork(t *testing.T, c *cluster.Cluster, key string) TimedCall {
	t.Helper()
	long, start := EnqueueWork(c, "1h", key), time.Now()
	WaitForCallState(c, EnqueueWork(c, "1s", ""), "Succeeded")
	if took := time.Since(start); took < time.Second {
		t.Errorf("a call with a delay of 1s succeeded after %s", took)
	}
	if again := EnqueueWork(c, "1h", key); again != long {
		t.Errorf("the idempotency key gave the calls %s and %s", long, again)
	}
	return WaitForCallState(c, long, "Waiting")
}
