package certs_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/certs"
	"github.com/slimfaas/slimfaas/shared/keys"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

func TestFoldersHaveWhatEachProgramReadsAndAreRenewedInTime(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	owners := map[string]int{}
	chown := func(path string, uid, _ int) error {
		name, _ := filepath.Rel(dir, path)
		owners[name] = uid
		return nil
	}
	made := func(now time.Time) string {
		t.Helper()
		if err := certs.InitDirs(dir, now, chown, silent); err != nil {
			t.Fatal(err)
		}
		for role, name := range map[string]string{"edge": "edge", "queue": "queue-2", "scaler": "scaler"} {
			if f, err := tlsconf.Open(filepath.Join(dir, role), silent, role, name); f == nil || err != nil {
				t.Errorf("%s: %v, %v", role, f, err)
			}
		}
		certificate, err := os.ReadFile(filepath.Join(dir, "queue", tlsconf.CertFile))
		if err != nil {
			t.Fatal(err)
		}
		return string(certificate)
	}
	now := time.Now()
	first := made(now)
	if made(now.Add(keys.CertificateLife/2)) != first {
		t.Error("a certificate in the middle of its life was replaced")
	}
	if made(now.Add(keys.CertificateLife*3/4)) == first {
		t.Error("a certificate near its end was kept")
	}
	if uid, given := owners["edge/tls.key.new"]; uid != 65532 || !given {
		t.Errorf("the edge's key belongs to user %d (%v)", uid, given)
	}
	if uid, given := owners["docker-driver/token-local.new"]; uid != 0 || !given {
		t.Errorf("the token of docker-driver belongs to user %d (%v)", uid, given)
	}
	if entries, err := os.ReadDir(filepath.Join(dir, "docker-driver")); err != nil || len(entries) != 1 {
		t.Errorf("docker-driver was given %v (%v), it needs its token alone", entries, err)
	}
}
