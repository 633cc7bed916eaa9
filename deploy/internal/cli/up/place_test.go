package up

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	statedir "github.com/slimfaas/slimfaas/deploy/internal/statedir"
)

// TestWhichStackAFolderBelongsTo: the shared one, unless the manifest or the folder has another.
func TestWhichStackAFolderBelongsTo(t *testing.T) {
	t.Parallel()
	const data = ".slimfaas/local/"
	for _, c := range []struct {
		name, text string
		folders    []string
		state      string // below the folder; "own": the folder's in the user's state directory; empty: the shared one
		nodes      int
	}{
		{"nothing said", "", nil, "", 1},
		{"a cluster", "cluster: {edges: 2}", nil, "own", 1},
		{"three nodes", "cluster: {nodes: 3}", nil, "own", 3},
		{"ports", "processPorts: {from: 7000, to: 7100}", nil, "own", 1},
		{"a state directory", "state: {directory: data}", nil, "data", 1},
		{"data of make run", "", []string{data + "queue-0/log", data + "queue-1/log", data + "queue-2/log"}, data, 3},
		{"data of slimfaas local up", "name: shop", []string{".slimfaas/shop"}, ".slimfaas/shop", 1},
	} {
		folder := t.TempDir()
		for _, name := range c.folders {
			if err := os.MkdirAll(filepath.Join(folder, name), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		m, err := manifest.ReadText(filepath.Join(folder, "m.yaml"), []byte("functions: {hello: {command: x}}\n"+c.text+"\n"), nil)
		if err != nil {
			t.Fatal(err)
		}
		o := &options{environ: []string{"XDG_STATE_HOME=/state"}}
		p, err := o.place(m)
		if err != nil {
			t.Fatal(err)
		}
		want := filepath.Join(folder, c.state)
		switch c.state {
		case "":
			want = statedir.Shared("/state/slimfaas")
		case "own":
			want = statedir.Dedicated("/state/slimfaas", folder)
		}
		if p.state != want || p.stack.Cluster.Nodes != c.nodes || len(p.stack.Functions) > 0 || len(m.Functions) != 1 {
			t.Errorf("%s: %s with %d nodes, want %s with %d", c.name, p.state, p.stack.Cluster.Nodes, want, c.nodes)
		}
	}
}
