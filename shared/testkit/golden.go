package testkit

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// CompareGolden compares got with the named golden file in testdata. These files hold formats that other
// releases read or write, so there is deliberately no flag to update them. A missing file is created, and the
// test fails once.
func CompareGolden(t testing.TB, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	want, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if err := errors.Join(os.MkdirAll("testdata", 0o755), os.WriteFile(path, []byte(got), 0o644)); err != nil {
			t.Fatal(err)
		}
		t.Errorf("created the missing golden file %s: review and commit it", path)
	case err != nil:
		t.Fatal(err)
	case got != string(want):
		t.Errorf("%s has:\n%s\nbut the code gives:\n%s", path, want, got)
	}
}
