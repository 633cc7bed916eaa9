package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// checkLongPoll checks that a request with wait=60s returned because of an event, which was due within limit.
func checkLongPoll(t *testing.T, label string, elapsed, limit time.Duration) {
	t.Helper()
	if elapsed >= time.Minute {
		t.Errorf("%s returned only at its timeout", label)
	}
	testkit.CheckDuration(t, label, elapsed, limit)
}

// doWhenAvailable repeats a request while it gets 503, as /explain and /debug do if the scaler is slow to respond.
func doWhenAvailable(
	c *cluster.Cluster, edge int, method, path string, body []byte,
) (status int, respBody []byte, err error) {
	c.Eventually(30*time.Second, path+" is available", func() error {
		status, respBody, err = c.Do(edge, method, path, nil, body)
		if status == http.StatusServiceUnavailable {
			return fmt.Errorf("%d %s", status, respBody)
		}
		return nil
	})
	return status, respBody, err
}

// awaitOutput repeats a command until it succeeds and prints want, and returns its output. It is for commands that ask
// the scaler, which may be slow to respond or may not know of a change yet.
func awaitOutput(t *testing.T, cli harness.CLI, commandLine, want string) string {
	t.Helper()
	var out []byte
	err := cluster.Await(t.Context(), time.Minute, func() (err error) {
		out, err = newCommand(t.Context(), cli, commandLine).CombinedOutput()
		if err == nil && !strings.Contains(string(out), want) {
			return fmt.Errorf("nothing about %q", want)
		}
		return err
	})
	if err != nil {
		t.Fatalf("slimfaas %s: %v:\n%s", commandLine, err, out)
	}
	return string(out)
}
