package natsserver

import (
	"crypto/tls"
	"io"
	"log/slog"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/tlstest"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

// Whoever reaches the port could fill the disk of logs: 20,000 connections without a handshake were 20,000 lines.
func TestConnectionsThatFailTheirHandshakeAreALineASecond(t *testing.T) {
	t.Parallel()
	const strangers = 100
	k, a := newKeyring(t), tlstest.NewAuthority(t)
	var log record
	s, err := Start(t.Context(), Config{
		Node: "queue-0", ClientAddress: "127.0.0.1:0", Keys: k.public, ClientTLS: certified(t, a, "queue-0").Server(tlsconf.Names("edge")),
		Log: slog.New(slog.NewTextHandler(&log, nil)),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Stop)
	_, address, _ := strings.Cut(s.URL(), "://")
	nobody := &tls.Config{InsecureSkipVerify: true} // without a certificate
	for range strangers {
		c, err := (&tls.Dialer{Config: nobody}).DialContext(t.Context(), "tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.Copy(io.Discard, c) // until the server has looked for one
		_ = c.Close()
	}
	repeated := regexp.MustCompile(`repeated=(\d+)`)
	lines := 0
	defer func() {
		if t.Failed() {
			t.Logf("%.3000s", log.String())
		}
	}()
	eventually(t, "every failure is told of", func() bool {
		lines = 0
		told := 0
		for line := range strings.Lines(log.String()) {
			if !strings.Contains(line, "TLS handshake error") {
				continue
			}
			lines++
			told++
			if n := repeated.FindStringSubmatch(line); n != nil {
				more, _ := strconv.Atoi(n[1])
				told += more
			}
		}
		return told >= strangers
	})
	if lines > strangers/4 {
		t.Errorf("%d lines about %d connections", lines, strangers)
	}
}
