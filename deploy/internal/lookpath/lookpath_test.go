package lookpath

import (
	"os"
	"path/filepath"
	"testing"
)

// A manifest may run slimfaas even if it is not in PATH, for example right after unpacking a release archive.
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
		if err := os.WriteFile(file, nil, 0o700); err != nil {
			t.Fatal(err)
		}
		if path, err := Program(argv, dir, []string{"PATH=" + dir}); err != nil || path != file {
			t.Errorf("%s, %v, expected %s", path, err, file)
		}
	}
}
