package lookpath

import (
	"os"
	"path/filepath"
	"testing"
)

// TestSlimfaasFindsItself: a manifest may name slimfaas where it is in no folder of PATH, as after the unpacking of an archive.
func TestSlimfaasFindsItself(t *testing.T) {
	t.Parallel()
	argv, dir := []string{"slimfaas", "files", "."}, t.TempDir()
	if path, err := Program(argv, dir, []string{"PATH=" + dir}); err == nil {
		t.Fatalf("without slimfaas anywhere: %s", path)
	}
	own, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	beside, inPath := filepath.Join(filepath.Dir(own), "slimfaas"), filepath.Join(dir, "slimfaas")
	for _, file := range []string{beside, inPath} {
		if err := os.WriteFile(file, nil, 0o700); err != nil { //nolint:gosec // a program
			t.Fatal(err)
		}
		if path, err := Program(argv, dir, []string{"PATH=" + dir}); err != nil || path != file {
			t.Errorf("%s, %v, expected %s", path, err, file)
		}
	}
}
