package up

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
)

// stackLocation identifies the stack that a project runs in.
type stackLocation struct {
	stateDir string
	shared   bool               // other projects use it too
	settings *manifest.Manifest // without functions, jobs and processes
}

// locateStack chooses the stack for a project. All projects share one, except those whose manifest configures
// the stack, and those that already have state in their own directory.
func (o *options) locateStack(m *manifest.Manifest) (stackLocation, error) {
	dir, err := statedir.Root(o.environ)
	if err != nil {
		return stackLocation{}, err
	}
	stack := *m
	stack.Functions, stack.Jobs, stack.Processes, stack.Warnings, stack.Broken = nil, nil, nil, nil, nil
	p := stackLocation{stateDir: statedir.Dedicated(dir, m.Dir), settings: &stack}
	projectState := m.State.Directory
	if !m.Says.State {
		projectState = filepath.Join(m.Dir, ".slimfaas", "local") // used by `make run`
		if !isDir(projectState) {
			projectState = m.State.Directory // used by `slimfaas local up`
		}
	}
	switch {
	case m.Says.State || isDir(projectState):
		p.stateDir = projectState
	case !m.Says.Stack:
		p.stateDir, p.shared = statedir.Shared(dir), true
		stack.Name = "slimfaas"
	}
	if !m.Says.Nodes {
		stack.Cluster.Nodes, err = countQueueNodes(p.stateDir)
	}
	return p, err
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// countQueueNodes returns how many queue nodes have data in a state directory, or 1 if none has.
func countQueueNodes(stateDir string) (int, error) {
	dataFiles, err := filepath.Glob(filepath.Join(stateDir, "queue-[0-9]*", "*"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, fmt.Errorf("looking for data in %s: %w", stateDir, err)
	}
	nodeDirs := map[string]bool{}
	for _, name := range dataFiles {
		nodeDirs[filepath.Dir(name)] = true
	}
	return max(1, len(nodeDirs)), nil
}
