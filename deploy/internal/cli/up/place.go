package up

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	statedir "github.com/slimfaas/slimfaas/deploy/internal/statedir"
)

// place is the stack that a folder belongs to.
type place struct {
	state  string             // its state directory
	shared bool               // with other folders
	stack  *manifest.Manifest // without anything that runs in it
}

// place finds the stack of a folder. All folders share one, but for those whose manifest says something about the stack, and those that have the
// data of one already.
func (o *options) place(m *manifest.Manifest) (place, error) {
	dir, err := statedir.Root(o.environ)
	if err != nil {
		return place{}, err
	}
	stack := *m
	stack.Functions, stack.Jobs, stack.Processes, stack.Warnings, stack.Broken = nil, nil, nil, nil, nil
	p := place{state: statedir.Dedicated(dir, m.Dir), stack: &stack}
	here := m.State.Directory
	if !m.Says.State {
		here = filepath.Join(m.Dir, ".slimfaas", "local") // where `make run` has it
		if !isDir(here) {
			here = m.State.Directory // and `slimfaas local up`
		}
	}
	switch {
	case m.Says.State || isDir(here):
		p.state = here
	case !m.Says.Any:
		p.state, p.shared = statedir.Shared(dir), true
		stack.Name = "slimfaas"
	}
	if !m.Says.Nodes {
		stack.Cluster.Nodes, err = nodes(p.state)
	}
	return p, err
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// nodes is how many queue nodes have written the data of a state directory; one where there is none.
func nodes(state string) (int, error) {
	written, err := filepath.Glob(filepath.Join(state, "queue-[0-9]*", "*"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, fmt.Errorf("looking for data in %s: %w", state, err)
	}
	of := map[string]bool{}
	for _, name := range written {
		of[filepath.Dir(name)] = true
	}
	return max(1, len(of)), nil
}
