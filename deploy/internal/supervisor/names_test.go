package supervisor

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
	r := &nameRegistry{path: path}
	// This project's directory does not exist. Pruning frees its name unless the callback reports it as in
	// use.
	r.assign(functionKind, filepath.Join(projectA, "gone"), "api")
	r.pruneMissingProjects(func(nameEntry) bool { return true })
	if got := r.assign(functionKind, projectA, "api"); got != "api-2" {
		t.Errorf("a name in use was given away: %s", got)
	}
	r.pruneMissingProjects(func(nameEntry) bool { return false })
	if got := r.assign(functionKind, projectB, "api"); got != "api" {
		t.Errorf("the name of a deleted project was kept: %s", got)
	}
}
