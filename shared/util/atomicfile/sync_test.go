package atomicfile_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/slimfaas/slimfaas/shared/util/atomicfile"
)

func TestWriteSyncReplacesOnlyAfterSuccess(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(path+".new", []byte("left by a killed run"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := atomicfile.WriteSync(path, []byte("first")); err != nil {
		t.Fatal(err)
	}
	prepareErr := errors.New("failed")
	if err := atomicfile.WriteSyncWith(path, []byte("second"), func(string) error {
		return prepareErr
	}); !errors.Is(err, prepareErr) {
		t.Errorf("got %v, want the error of prepare", err)
	}
	content, _ := os.ReadFile(path)
	info, err := os.Stat(path)
	if err != nil || string(content) != "first" || info.Mode().Perm() != 0o600 {
		t.Errorf("content %q, file %v, error %v", content, info, err)
	}
}
