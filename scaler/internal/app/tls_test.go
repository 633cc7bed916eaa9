package app

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

func TestRemoteConnectionsNeedTLSOrInsecure(t *testing.T) {
	t.Parallel()
	scalerCertDir, edgeCertDir := t.TempDir(), t.TempDir()
	ca, err := tlsconf.NewAuthority(time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	for dir, name := range map[string]string{scalerCertDir: "scaler", edgeCertDir: "edge"} {
		if err := ca.Write(dir, nil, time.Now().Add(time.Hour), name); err != nil {
			t.Fatal(err)
		}
	}
	for caseName, c := range map[string]struct {
		options Options
		wantErr string // substring of the error; empty for success
	}{
		"loopback": {Options{
			Listen:     Listen{APIAddress: "127.0.0.1:1"},
			Neighbours: Neighbours{QueueAPI: []string{"http://127.0.0.1:1"}},
		}, ""},
		"non-loopback API": {Options{Listen: Listen{APIAddress: ":1"}},
			"refusing to serve internal traffic unencrypted"},
		"remote queue": {Options{
			Listen:     Listen{APIAddress: "127.0.0.1:1"},
			Neighbours: Neighbours{QueueAPI: []string{"http://queue-0:1"}},
		}, "refusing to send the scaler's token unencrypted to queue-0:1"},
		"remote bus": {Options{
			Listen:     Listen{APIAddress: "127.0.0.1:1"},
			Neighbours: Neighbours{BusURLs: []string{"nats://queue-0:1"}},
		}, "refusing to send"},
		"remote with Insecure": {Options{
			Listen:     Listen{APIAddress: ":1", Insecure: true},
			Neighbours: Neighbours{QueueAPI: []string{"http://queue-0:1"}},
		}, ""},
		"certified": {Options{
			Identity:   Identity{SecretsDir: scalerCertDir},
			Listen:     Listen{APIAddress: ":1"},
			Neighbours: Neighbours{QueueAPI: []string{"http://queue-0:1"}},
		}, ""},
		"wrong role's certificate": {Options{
			Identity: Identity{SecretsDir: edgeCertDir},
			Listen:   Listen{APIAddress: "127.0.0.1:1"},
		}, `needs "scaler"`},
		"TLS without certificates": {Options{
			Listen:     Listen{APIAddress: "127.0.0.1:1"},
			Neighbours: Neighbours{QueueAPI: []string{"https://127.0.0.1:1"}},
		}, "requires TLS"},
	} {
		c.options.Log = slog.New(slog.DiscardHandler)
		got, err := (&App{Options: c.options}).loadTLS()
		if (err == nil) != (c.wantErr == "") || err != nil && !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("%s: %v, expected %q", caseName, err, c.wantErr)
		}
		if encrypted := got.api != nil && got.queue != nil; encrypted != (caseName == "certified") {
			t.Errorf("%s: loadTLS() = %+v, want TLS for both the API and the queue: %t", caseName, got, !encrypted)
		}
	}
}
