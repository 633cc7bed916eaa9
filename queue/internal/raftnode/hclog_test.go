package raftnode

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestRepeatedRaftLogMessageIsRateLimited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		log := newRaftLogger(slog.New(slog.NewTextHandler(&out, nil)))
		for range 40_000 {
			log.Error("failed to decode incoming command", "error", "tls: first record does not look like a TLS handshake")
		}
		log.Warn("heartbeat timeout reached, starting election")
		synctest.Sleep(1100 * time.Millisecond)
		// Expect the first error, the warning, and a second later the error again, with the number of copies
		// that were suppressed.
		if lines := strings.Count(out.String(), "\n"); lines != 3 {
			t.Errorf("the log has %d lines, want 3:\n%.2000s", lines, out.String())
		}
		for _, want := range []string{"repeated=39998", "starting election"} {
			if !strings.Contains(out.String(), want) {
				t.Errorf("log = %.2000q, want it to contain %q", out.String(), want)
			}
		}
		time.Sleep(2 * time.Second) // lets the rate limiter's timers expire before the test ends
	})
}

func TestFirstStartLogsNoError(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		for _, gap := range []time.Duration{0, 30 * time.Millisecond, 710 * time.Millisecond, 3 * time.Second} {
			log := &logBuffer{}
			c := newStoppedCluster(t, 3, func(config *Config) { config.Log = slog.New(slog.NewTextHandler(log, nil)) })
			for i := range c.nodes {
				c.start(i)
				time.Sleep(gap)
			}
			c.mustPropose(acceptCallCommands(1, nil))
			c.waitForEqualStates()
			if got := log.count("level=ERROR"); got != 0 {
				t.Errorf("nodes that start %v apart logged %d errors, want 0", gap, got)
			}
		}
	})
}

func TestRaftLogKeysDoNotRepeatOurs(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	log := newRaftLogger(slog.New(slog.NewJSONHandler(&out, nil)))
	log.Warn("failed to contact", "server-id", "time", "time", 5, "from", "queue-1")
	_, got, _ := strings.Cut(out.String(), `"msg":"failed to contact",`)
	if want := `"from":"raft","server-id":"time","raft_time":5,"raft_from":"queue-1"}` + "\n"; got != want {
		t.Errorf("keys after the message = %q, want %q", got, want)
	}
}
