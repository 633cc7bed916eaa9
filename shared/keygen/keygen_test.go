package keygen

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/nats-io/nkeys"

	"github.com/slimfaas/slimfaas/shared/tlsconf"
	"github.com/slimfaas/slimfaas/shared/util/secretfile"
)

func TestEnsureSecretsCreatesPrivateSecretsOnce(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "secrets")
	if err := EnsureSecrets(dir); err != nil {
		t.Fatal(err)
	}
	names := []string{
		"bus-edge.seed", "bus-edge.pub", "bus-queue.seed", "bus-queue.pub", "bus-scaler.seed", "bus-scaler.pub",
		"routes.password", "token-edge", "token-queue", "token-scaler", "token-local",
	}
	originalSecrets := map[string]string{}
	for _, name := range names {
		value, err := secretfile.Read(dir, name)
		if err != nil {
			t.Fatal(err)
		}
		originalSecrets[name] = value
		checkPermissions(t, filepath.Join(dir, name), 0o600)
	}
	checkPermissions(t, dir, 0o700)
	if !nkeys.IsValidPublicUserKey(originalSecrets["bus-edge.pub"]) {
		t.Errorf("bus-edge.pub is no user key: %s", originalSecrets["bus-edge.pub"])
	}
	if err := os.Remove(filepath.Join(dir, "token-edge")); err != nil {
		t.Fatal(err)
	}
	if err := EnsureSecrets(dir); err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		value, err := secretfile.Read(dir, name)
		if err != nil {
			t.Fatal(err)
		}
		if changed, want := value != originalSecrets[name], name == "token-edge"; changed != want {
			t.Errorf("EnsureSecrets() changed %s = %t, want %t", name, changed, want)
		}
	}
}

func TestProvisionProcessWritesRoleSecretsAndCertificate(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "secrets")
	if err := EnsureSecrets(dir); err != nil {
		t.Fatal(err)
	}
	var originalCA []byte
	for range 2 { // a restart must keep the CA
		for role, name := range map[string]string{"edge": "edge-0", "queue": "queue-1", "scaler": "scaler-0"} {
			if err := ProvisionProcess(dir, role, name); err != nil {
				t.Fatal(err)
			}
			processDir := filepath.Join(dir, name)
			if f, err := tlsconf.Open(processDir, slog.New(slog.DiscardHandler), role, name); f == nil || err != nil {
				t.Fatalf("tlsconf.Open(%s) = %v, %v, want the certificate files and no error", processDir, f, err)
			}
			var got []string
			entries, _ := os.ReadDir(processDir)
			for _, e := range entries {
				got = append(got, e.Name())
			}
			want := append([]string{"ca.crt", "tls.crt", "tls.key"}, secretsByRole[role]...)
			slices.Sort(want)
			if !slices.Equal(got, want) {
				t.Errorf("%s has %q, needs %q", name, got, want)
			}
		}
		ca, err := os.ReadFile(filepath.Join(dir, "authority", "ca.crt"))
		if err != nil || originalCA != nil && !bytes.Equal(ca, originalCA) {
			t.Errorf("the CA changed or is unreadable: %v", err)
		}
		originalCA = ca
	}
	if f, err := tlsconf.Open(dir, slog.New(slog.DiscardHandler)); f != nil || err != nil {
		t.Errorf("the shared directory turns TLS on: %v, %v", f, err)
	}
}

func checkPermissions(t *testing.T, path string, want os.FileMode) {
	t.Helper()
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if got := info.Mode().Perm(); got != want {
		t.Errorf("permissions of %s = %v, want %v", path, got, want)
	}
}
