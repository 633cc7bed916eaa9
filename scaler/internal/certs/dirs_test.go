package certs_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/certs"
	"github.com/slimfaas/slimfaas/shared/keygen"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

func TestInitDirsInstallsAndRenewsSecrets(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	uidByPath := map[string]int{}
	chown := func(path string, uid, _ int) error {
		name, _ := filepath.Rel(dir, path)
		uidByPath[name] = uid
		return nil
	}
	initAndReadQueueCert := func(now time.Time) string {
		t.Helper()
		if err := certs.InitDirs(dir, now, chown, discardLog); err != nil {
			t.Fatal(err)
		}
		for role, name := range map[string]string{"edge": "edge", "queue": "queue-2", "scaler": "scaler"} {
			if f, err := tlsconf.Open(filepath.Join(dir, role), discardLog, role, name); f == nil || err != nil {
				t.Errorf("tlsconf.Open() of the directory of role %s = %v, %v, want a certificate for %s",
					role, f, err, name)
			}
		}
		certificate, err := os.ReadFile(filepath.Join(dir, "queue", tlsconf.CertFile))
		if err != nil {
			t.Fatal(err)
		}
		return string(certificate)
	}
	now := time.Now()
	firstCert := initAndReadQueueCert(now)
	if initAndReadQueueCert(now.Add(keygen.CertificateValidity/2)) != firstCert {
		t.Error("a certificate was replaced halfway through its lifetime")
	}
	if initAndReadQueueCert(now.Add(keygen.CertificateValidity*3/4)) == firstCert {
		t.Error("a certificate close to expiry was not replaced")
	}
	// Files are chowned under their temporary name, which ends in .new.
	if uid, ok := uidByPath["edge/tls.key.new"]; uid != 65532 || !ok {
		t.Errorf("the edge's key belongs to user %d (%v)", uid, ok)
	}
	if uid, ok := uidByPath["docker-driver/token-local.new"]; uid != 0 || !ok {
		t.Errorf("the token of docker-driver belongs to user %d (%v)", uid, ok)
	}
	if entries, err := os.ReadDir(filepath.Join(dir, "docker-driver")); err != nil || len(entries) != 1 {
		t.Errorf("docker-driver was given %v (%v), it needs its token alone", entries, err)
	}
}

// Compose runs the command at each `up`.
func TestInitDirsKeepsTheCertificatesOfAnotherCA(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	initAndRead := func(name string) string {
		t.Helper()
		must(certs.InitDirs(dir, time.Now(), func(string, int, int) error { return nil }, discardLog))
		content, err := os.ReadFile(filepath.Join(dir, "edge", name))
		must(err)
		return string(content)
	}
	generated := initAndRead(tlsconf.CAFile)
	other, err := tlsconf.NewAuthority(time.Hour)
	must(err)
	own, _, err := other.Issue(time.Now().Add(time.Hour), "Example CA") // only its name matters
	must(err)
	for name, content := range map[string]string{
		tlsconf.CAFile:   generated + string(own),
		tlsconf.CertFile: "own certificate",
		tlsconf.KeyFile:  "own key",
	} {
		must(os.WriteFile(filepath.Join(dir, "edge", tlsconf.CAFile), own, 0o600))
		must(os.WriteFile(filepath.Join(dir, "edge", name), []byte(content), 0o600))
		if got := initAndRead(name); got != content {
			t.Errorf("%s = %q, want the user's %q", name, got, content)
		}
	}
	must(os.Remove(filepath.Join(dir, "edge", tlsconf.CAFile)))
	if got := initAndRead(tlsconf.CAFile); got != generated {
		t.Errorf("ca.crt after its deletion = %q, want the generated %q", got, generated)
	}
	must(os.RemoveAll(filepath.Join(dir, "ca")))
	if initAndRead(tlsconf.CAFile) == generated {
		t.Error("ca.crt is unchanged after the CA's deletion, want a new CA")
	}
}
