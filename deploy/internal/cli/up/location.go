package up

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// stackLocation identifies the stack that a project runs in.
type stackLocation struct {
	stateDir      string
	isShared      bool               // true if other projects use the same stack
	stackSettings *manifest.Manifest // the project's manifest without its functions, jobs and processes
}

// locateStack chooses the stack for a project. All projects share one stack, except those whose manifest
// configures the stack, those that already have state in their own directory, and those with --isolated.
//
// m.Says tells what the manifest sets explicitly: any stack setting (Stack), the state directory (State), and
// the number of queue nodes (Nodes).
func (o *options) locateStack(m *manifest.Manifest) (stackLocation, error) {
	stateRoot, err := statedir.Root(o.environ)
	if err != nil {
		return stackLocation{}, err
	}
	settings := *m
	// Keep only the stack's settings, without the manifest's diagnostics (Warnings and Broken). `slimfaas up`
	// adds the project's functions, jobs and helper processes later, when it connects to the stack.
	settings.Functions = nil
	settings.Jobs = nil
	settings.Processes = nil
	settings.Warnings = nil
	settings.Broken = nil
	location := stackLocation{stateDir: statedir.DedicatedStackDir(stateRoot, m.Dir), stackSettings: &settings}
	// ownStateDir is the directory that the manifest names, or else where other ways of running the project
	// leave their state. m.State.Directory has a default value even if the manifest does not set it.
	ownStateDir := m.State.Directory
	if !m.Says.State {
		ownStateDir = filepath.Join(m.Dir, ".slimfaas", "local") // where `make run` keeps its state
		if !isDir(ownStateDir) {
			ownStateDir = m.State.Directory // where `slimfaas local up` keeps its state
		}
	}
	switch {
	case m.Says.State || isDir(ownStateDir):
		location.stateDir = ownStateDir
	case !m.Says.Stack && o.isolated:
		settings.Cluster.EntrypointPort = isolatedEntryPort(location.stateDir)
	case !m.Says.Stack:
		location.stateDir, location.isShared = statedir.SharedStackDir(stateRoot), true
		settings.Name = wire.LocalSharedNamespace
	}
	if !m.Says.Nodes {
		settings.Cluster.Nodes, err = countQueueNodes(location.stateDir)
	}
	return location, err
}

// isolatedArg is --isolated in a session's record.
const isolatedArg = "--isolated"

// isolatedEntryPort returns the port that an isolated stack tries first. It is the same at every start, and leaves the
// default ports to the shared stack. The step leaves room for the dashboard's port.
func isolatedEntryPort(stateDir string) int {
	const first, count, step = 30101, 44, 20
	return first + step*int(crc32.ChecksumIEEE([]byte(stateDir))%count)
}

// checkIsolation refuses to start a project on a second stack.
func (o *options) checkIsolation(sessions sessionRegistry, projectDir string) error {
	for _, s := range sessions.listRecords() {
		if s.ProjectDir == projectDir && slices.Contains(s.Args, isolatedArg) != o.isolated {
			return program.UsageErrorf("this directory is already running. To add or remove --isolated, %s", restartAdvice)
		}
	}
	return nil
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// countQueueNodes returns how many nodes of the queue have data in a state directory, or 1 if none has.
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
