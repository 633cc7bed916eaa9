package up

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
)

// A stack is a supervisor and the SlimFaas processes that it runs. Projects share one stack, unless their
// manifest configures the stack or their directory already holds state. The nodes are those of the queue
// cluster.
func TestLocateStack(t *testing.T) {
	t.Parallel()
	// The Makefile target `make run` keeps its state here, with one directory for each queue node.
	const makefileStateDir = ".slimfaas/local/"
	for _, c := range []struct {
		name, manifestYAML string
		existingDirs       []string
		wantStateDir       string // relative to the project; "own" for a dedicated stack, "" for the shared one
		wantNodes          int
	}{
		{"no stack settings", "", nil, "", 1},
		{"a cluster", "cluster: {edges: 2}", nil, "own", 1},
		{"three nodes", "cluster: {nodes: 3}", nil, "own", 3},
		{"ports", "processPorts: {from: 7000, to: 7100}", nil, "own", 1},
		{"a state directory", "state: {directory: data}", nil, "data", 1},
		{"data of make run", "", []string{
			makefileStateDir + "queue-0/log", makefileStateDir + "queue-1/log", makefileStateDir + "queue-2/log",
		}, makefileStateDir, 3},
		{"data of slimfaas local up", "name: shop", []string{".slimfaas/shop"}, ".slimfaas/shop", 1},
	} {
		projectDir := t.TempDir()
		for _, name := range c.existingDirs {
			if err := os.MkdirAll(filepath.Join(projectDir, name), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		m, err := manifest.ReadText(filepath.Join(projectDir, "m.yaml"),
			[]byte("functions: {hello: {command: x}}\n"+c.manifestYAML+"\n"), nil)
		if err != nil {
			t.Fatal(err)
		}
		o := &options{environ: []string{"XDG_STATE_HOME=/state"}}
		location, err := o.locateStack(m)
		if err != nil {
			t.Fatal(err)
		}
		want := filepath.Join(projectDir, c.wantStateDir)
		switch c.wantStateDir {
		case "":
			want = statedir.SharedStackDir("/state/slimfaas")
		case "own":
			want = statedir.DedicatedStackDir("/state/slimfaas", projectDir)
		}
		// The stack's settings must omit the project's functions, and the original manifest must keep them.
		if location.stateDir != want || location.stackSettings.Cluster.Nodes != c.wantNodes ||
			len(location.stackSettings.Functions) > 0 ||
			len(m.Functions) != 1 {
			t.Errorf("%s: %s with %d nodes, want %s with %d", c.name, location.stateDir, location.stackSettings.Cluster.Nodes,
				want, c.wantNodes)
		}
	}
}
