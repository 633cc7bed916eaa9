package projects

import (
	"path/filepath"
	"strings"
	"testing"
)

// A project is an application's directory. The registry gives the names that projects declare a numeric
// suffix where needed to keep them unique among all projects.
func TestProjectKeepsItsNamesAcrossRestarts(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "names.json")
	projectA, projectB := t.TempDir(), t.TempDir()
	maxLengthJobName := strings.Repeat("x", 30)
	// The second pass reads the file that the first has written, as after a restart.
	for range 2 {
		r, err := readNameRegistry(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct{ kind, projectDir, declared, want string }{
			{functionKind, projectA, "api", "api"},
			{functionKind, projectB, "api", "api-2"},
			{functionKind, projectB, "api-2", "api-2-2"},
			{jobKind, projectB, "api", "api"},
			{jobKind, projectA, maxLengthJobName, maxLengthJobName},
			{jobKind, projectB, maxLengthJobName, maxLengthJobName[:28] + "-2"},
		} {
			if got := r.assign(c.kind, c.projectDir, c.declared); got != c.want {
				t.Errorf("the %s %s of %s is %s, want %s", c.kind, c.declared, c.projectDir, got, c.want)
			}
		}
		if err := r.write(); err != nil {
			t.Fatal(err)
		}
	}
}
