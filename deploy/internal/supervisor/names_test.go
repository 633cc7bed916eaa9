package supervisor

import (
	"path/filepath"
	"strings"
	"testing"
)

// TestAFolderKeepsItsNames over restarts, and whoever else came meanwhile.
func TestAFolderKeepsItsNames(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "names.json")
	one, two := t.TempDir(), t.TempDir()
	long := strings.Repeat("x", 30)
	for range 2 {
		r, err := readRegister(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct{ kind, folder, as, want string }{
			{functionKind, one, "api", "api"},
			{functionKind, two, "api", "api-2"},
			{functionKind, two, "api-2", "api-2-2"},
			{jobKind, two, "api", "api"},
			{jobKind, one, long, long},
			{jobKind, two, long, long[:28] + "-2"},
		} {
			if got := r.name(c.kind, c.folder, c.as); got != c.want {
				t.Errorf("the %s %s of %s is %s, want %s", c.kind, c.as, c.folder, got, c.want)
			}
		}
		if err := r.write(); err != nil {
			t.Fatal(err)
		}
	}
	r := &register{path: path}
	r.name(functionKind, filepath.Join(one, "gone"), "api")
	r.tidy(func(owner) bool { return true })
	if got := r.name(functionKind, one, "api"); got != "api-2" {
		t.Errorf("a name in use was given away: %s", got)
	}
	r.tidy(func(owner) bool { return false })
	if got := r.name(functionKind, two, "api"); got != "api" {
		t.Errorf("the name of a folder that is gone is kept: %s", got)
	}
}
