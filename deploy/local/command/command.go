// Package command exposes the `slimfaas local` command, which runs, validates and inspects a local stack, to
// programs that embed it. A local stack is SlimFaas' programs (edge, queue and scaler) and the user's
// functions, run as processes on this machine from a YAML manifest.
package command

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/deploy/internal/cli/local"
	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/program"
)

// DefaultFile is the manifest that is read when none is named.
const DefaultFile = local.DefaultFile

// Programs selects where the edge, queue and scaler executables are found.
type Programs = local.ProgramSource

// Values of Programs.
const (
	Beside      = local.SameDirectory  // separate executables in the directory of this one
	ThisProgram = local.SameExecutable // this executable, started under each program's name
)

// Stack is a running local stack.
type Stack = local.Stack

// Files returns the manifest paths given as values of the -f flag, or DefaultFile if there are none.
func Files(flags []string) []string { return local.ManifestFiles(flags) }

// Main runs the command as the standalone program bin/local, and returns its exit code.
func Main(ctx context.Context, args []string, t program.Terminal) int {
	return local.Main(ctx, args, t)
}

// New returns the `slimfaas local` command. Entries of environ have the form NAME=value.
func New(environ []string, programs Programs) *cobra.Command { return local.New(environ, programs) }

// Read loads and merges the manifest files, expanding variables from envFiles and environ.
func Read(files, envFiles, environ []string) (*manifest.Manifest, error) {
	return local.ReadManifest(files, envFiles, environ)
}

// Running returns the current user's running stacks for dir or one of its parents. If there are none, it
// returns the shared stack, in which `slimfaas up` runs applications, provided that it is running.
func Running(ctx context.Context, dir string, environ []string) (all []Stack) {
	return local.FindRunningStacks(ctx, dir, environ)
}
