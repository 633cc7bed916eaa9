package supervisor

import (
	"context"
	"io"
	"log/slog"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/components"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/stackdir"
	"github.com/slimfaas/slimfaas/shared/keygen"
	"github.com/slimfaas/slimfaas/shared/util/secretfile"
)

// Options configure Run.
type Options struct {
	Manifest    *manifest.Manifest
	StateDir    string           // absolute path
	BinDir      string           // holds edge, queue and scaler; if empty, this executable acts as each of them
	Environ     []string         // NAME=value lines: the environment that the stack's processes inherit
	NoRestart   bool             // do not restart any process that exits, including replicas
	Clean       bool             // delete all state before starting
	ForceStopCh <-chan struct{}  // closing it kills all stopping processes at once
	OnReady     func(url string) // called once the stack can serve calls
	Log         *slog.Logger

	// AcceptClients lets clients add projects while the stack runs (wire.LocalPathJoin). The stack then stops
	// when its last client leaves, and uses the next free port if the manifest's entry port (the public port
	// of the first edge) is taken.
	AcceptClients bool

	// DockerDriverDir is the directory with the socket of `scaler docker-driver`. Setting it selects the mode
	// of the single container: functions are containers, callers are on other machines, the ports are
	// fixed, and the components' output goes to Output.
	DockerDriverDir string
	Output          io.Writer
}

// Run runs the stack until ctx is done, and returns when all of its processes have exited.
func Run(ctx context.Context, o Options) (err error) {
	defer func() { err = statedir.ExplainFullDisk(o.StateDir, err) }()
	executables, err := components.FindPrograms(o.BinDir)
	if err != nil {
		return err
	}
	lockWaitTimeout := time.Duration(0)
	if o.AcceptClients { // the previous supervisor may still be shutting down
		lockWaitTimeout = stackdir.LockTimeout
	}
	state, err := stackdir.Lock(ctx, o.StateDir, lockWaitTimeout)
	if err != nil {
		return err
	}
	defer state.Unlock()
	leftovers, sparedNote, err := process.KillLeftovers(state.Root, state.Path("pids"))
	if len(leftovers) > 0 {
		o.Log.Warn("killed processes left by an earlier run", "processes", strings.Join(leftovers, ", "))
	}
	if err != nil {
		return err
	}
	if err := prepareStateDir(state, o); err != nil {
		return err
	}
	// A block is a range of ports for the components that no other running stack holds.
	portBlock, err := ports.ReserveBlock(state.Root)
	if err != nil {
		return err
	}
	defer portBlock.Release() //nolint:errcheck // the lock file holds no data
	componentOptions := components.Options{
		Manifest:        o.Manifest,
		StateDir:        state,
		Programs:        executables,
		Environ:         o.Environ,
		AcceptClients:   o.AcceptClients,
		DockerDriverDir: o.DockerDriverDir,
		Log:             o.Log,
	}
	assignedPorts, notes, err := components.AssignPorts(componentOptions, portBlock)
	if err != nil {
		return err
	}
	if err := state.WritePrometheusTargets(assignedPorts); err != nil {
		return err
	}
	token, err := secretfile.Read(state.Path("secrets"), keygen.AgentTokenFile)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	programs, err := components.New(ctx, componentOptions, assignedPorts)
	if err != nil {
		return err
	}
	notes = append(notes, programs.ReportAddresses()...)
	if sparedNote != "" {
		notes = append(notes, "after a crash of SlimFaas, "+sparedNote)
	}
	processManager, err := process.NewManager(process.Options{
		StateDir:      state.Root,
		PidDir:        state.Path("pids"),
		LogDir:        state.Path("logs"),
		Output:        o.Output,
		Log:           o.Log,
		SpareDetached: o.AcceptClients,
	})
	if err != nil {
		return err
	}
	err = newStack(o, state, programs, processManager).serve(ctx, cancel, token, notes)
	if closeErr := processManager.Close(); err == nil {
		err = closeErr
	}
	o.Log.Info("stopped")
	if o.Manifest.State.Ephemeral && err == nil {
		err = state.DeleteData()
	}
	return err
}

// prepareStateDir deletes old data if the options ask for that, and creates the subdirectories and secrets.
func prepareStateDir(state stackdir.Dir, o Options) error {
	var err error
	switch {
	case o.Clean:
		err = state.DeleteAll()
	case o.Manifest.State.Ephemeral:
		err = state.DeleteData()
	}
	if err != nil {
		return err
	}
	if err := state.CheckNodeCount(o.Manifest.Cluster.Nodes); err != nil {
		return err
	}
	if err := state.CreateDirs(o.Manifest.Cluster.Nodes); err != nil {
		return err
	}
	return keygen.EnsureSecrets(state.Path("secrets"))
}
