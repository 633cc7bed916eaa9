package certs_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/certs"
	"github.com/slimfaas/slimfaas/shared/util/secretfile"
)

// A power loss can leave any file empty. The next run must repair it or name a remedy that works.
func TestEmptySecretIsRepairedOrExplained(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	initDirs := func() error {
		return certs.InitDirs(dir, time.Now(), func(string, int, int) error { return nil }, discardLog)
	}
	if err := initDirs(); err != nil {
		t.Fatal(err)
	}
	seedPaths, _ := filepath.Glob(filepath.Join(dir, "*", "bus-edge.seed"))
	keyPaths, _ := filepath.Glob(filepath.Join(dir, "*", "edge", "tls.key"))
	if len(seedPaths) != 2 || len(keyPaths) != 1 {
		t.Fatalf("found %v and %v", seedPaths, keyPaths)
	}
	for i, path := range append(seedPaths, keyPaths...) {
		if err := os.WriteFile(path, make([]byte, i), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := initDirs(); err != nil {
			if !strings.Contains(err.Error(), "delete "+path) {
				t.Fatalf("no remedy for %s: %v", path, err)
			}
			_ = os.Remove(path)
			if err := initDirs(); err != nil {
				t.Fatalf("after deleting %s: %v", path, err)
			}
		}
		seed, err := secretfile.Read(filepath.Join(dir, "edge"), "bus-edge.seed")
		if err != nil {
			t.Fatal(err)
		}
		for _, other := range seedPaths {
			if value, _ := secretfile.Read(filepath.Dir(other), "bus-edge.seed"); value != seed {
				t.Errorf("after %s was emptied, %s differs from the edge's seed", path, other)
			}
		}
		if _, err := secretfile.Read(filepath.Join(dir, "edge"), "tls.key"); err != nil {
			t.Error(err)
		}
	}
}
