package natsserver

import (
	"crypto/tls"
	"io"
	"log/slog"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/tlstest"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

// Without a rate limit, anyone who can reach the port could fill the disk with one log line per connection.
func TestHandshakeFailureLogsAreRateLimited(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	const connections = 100
	keys, ca := newKeyring(t), tlstest.NewAuthority(t)
	var log logBuffer
	s, err := Start(t.Context(), Config{
		Node:             "queue-0",
		ClientAddress:    "127.0.0.1:0",
		Keys:             keys.publicKeys,
		ClientTLS:        issueCertificate(t, ca, "queue-0").Server(tlsconf.Names("edge")),
		Log:              slog.New(slog.NewTextHandler(&log, nil)),
		handshakeTimeout: testkit.Deadline,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Stop)
	_, address, _ := strings.Cut(s.URL(), "://")
	noClientCert := &tls.Config{InsecureSkipVerify: true}
	start := time.Now()
	for range connections {
		c, err := (&tls.Dialer{Config: noClientCert}).DialContext(t.Context(), "tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.Copy(io.Discard, c) // wait until the server rejects the missing certificate
		_ = c.Close()
	}
	// A line's "repeated" attribute is the number of similar lines that were suppressed.
	repeatedPattern := regexp.MustCompile(`repeated=(\d+)`)
	lineCount := 0
	defer func() {
		if t.Failed() {
			t.Logf("%.3000s", log.String())
		}
	}()
	testkit.Eventually(t, 10*time.Second, "every failure is counted in the log", func() bool {
		lineCount = 0
		failureCount := 0
		for line := range strings.Lines(log.String()) {
			if !strings.Contains(line, "TLS handshake error") {
				continue
			}
			lineCount++
			failureCount++
			if n := repeatedPattern.FindStringSubmatch(line); n != nil {
				suppressedCount, _ := strconv.Atoi(n[1])
				failureCount += suppressedCount
			}
		}
		return failureCount >= connections
	})
	// The limit is one line a second, and on a busy machine the handshakes take half a minute.
	if elapsed := time.Since(start); lineCount > max(connections/4, 2+int(elapsed/time.Second)) {
		t.Errorf("%d lines about %d connections in %v", lineCount, connections, elapsed)
	}
}
