package up

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
)

func TestLocateStack(t *testing.T) {
	t.Parallel()
	const data = ".slimfaas/local/"
	for _, c := range []struct {
		name, text string
		dirs       []string
		state      string // relative to the project; "own" for a dedicated stack, "" for the shared one
		nodes      int
	}{
		{"no stack settings", "", nil, "", 1},
		{"a cluster", "cluster: {edges: 2}", nil, "own", 1},
		{"three nodes", "cluster: {nodes: 3}", nil, "own", 3},
		{"ports", "processPorts: {from: 7000, to: 7100}", nil, "own", 1},
		{"a state directory", "state: {directory: data}", nil, "data", 1},
		{"data of make run", "", []string{data + "queue-0/log", data + "queue-1/log", data + "queue-2/log"}, data, 3},
		{"data of slimfaas local up", "name: shop", []string{".slimfaas/shop"}, ".slimfaas/shop", 1},
	} {
		projectDir := t.TempDir()
		for _, name := range c.dirs {
			if err := os.MkdirAll(filepath.Join(projectDir, name), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		m, err := manifest.ReadText(filepath.Join(projectDir, "m.yaml"),
			[]byte("functions: {hello: {command: x}}\n"+c.text+"\n"), nil)
		if err != nil {
			t.Fatal(err)
		}
		o := &options{environ: []string{"XDG_STATE_HOME=/state"}}
		p, err := o.locateStack(m)
		if err != nil {
			t.Fatal(err)
		}
		want := filepath.Join(projectDir, c.state)
		switch c.state {
		case "":
			want = statedir.Shared("/state/slimfaas")
		case "own":
			want = statedir.Dedicated("/state/slimfaas", projectDir)
		}
		if p.stateDir != want || p.settings.Cluster.Nodes != c.nodes || len(p.settings.Functions) > 0 ||
			len(m.Functions) != 1 {
			t.Errorf("%s: %s with %d nodes, want %s with %d", c.name, p.stateDir, p.settings.Cluster.Nodes, want, c.nodes)
		}
	}
}
