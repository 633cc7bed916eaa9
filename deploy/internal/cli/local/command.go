// Package local implements `slimfaas local`, which runs a local stack in the foreground, validates its
// manifest (the YAML file that describes it), and shows its status. The build also produces this command as a
// separate executable, bin/local.
//
// A local stack is the user's functions and SlimFaas's three programs, as processes on this machine: the edge
// (the reverse proxy), the queue (which stores async calls) and the scaler (which sets replica counts). It
// keeps its data, logs and secrets in a state directory.
package local

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/deploy/internal/lookpath"
	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/telemetry"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

const longHelp = `Run a separate SlimFaas cluster as local processes, with the ports, state directory and
number of nodes that a manifest specifies. Use it for integration tests and to try out failover.

To run an application, use "slimfaas up" instead: it needs no manifest, and shares one SlimFaas between directories.

Several manifests, given by repeating -f or separated by commas, are merged from left to right; null removes a key.
The environment variables EDGE_*, QUEUE_*, SCALER_* and LOG_* are passed to the components. SLIMFAAS_LOCAL_TLS=true
or false overrides cluster.tls in the manifest. With TLS, the components use mutual TLS with certificates that
are generated in the state directory.`

// options holds the command-line flags of `local`, and the arguments of New.
type options struct {
	manifestFiles []string
	envFiles      []string
	stateDirFlag  string
	noRestart     bool
	cleanState    bool
	environ       []string
	programSource ProgramSource
}

// ProgramSource selects where the edge, queue and scaler executables come from.
type ProgramSource int

// Values of ProgramSource.
const (
	SameDirectory  ProgramSource = iota // separate executables in the directory of this one
	SameExecutable                      // this executable, started under the names edge, queue and scaler
)

// New returns the `local` command, which runs `up` if no subcommand is given. environ holds NAME=value lines.
func New(environ []string, programSource ProgramSource) *cobra.Command {
	o := &options{environ: environ, programSource: programSource}
	c := &cobra.Command{
		Use:   "local",
		Short: "Run a separate SlimFaas cluster from a manifest (advanced)",
		Example: `  slimfaas local up -f slimfaas.local.yaml
  slimfaas local status`,
		Long: longHelp,
	}
	flags := c.PersistentFlags()
	flags.StringArrayVarP(&o.manifestFiles, "file", "f", nil, "manifest (default slimfaas.local.yaml)")
	flags.StringArrayVar(&o.envFiles, "env-file", nil,
		"file of NAME=value lines for ${NAME} in the manifest; the environment takes precedence")
	flags.StringVar(&o.stateDirFlag, "state", "", "state directory (default: state.directory of the manifest)")
	up := &cobra.Command{
		Use:   "up",
		Short: "Start the cluster of a manifest in the foreground",
		Long: `Start a separate SlimFaas cluster and the functions of a manifest, and run until Ctrl-C.
The line "ready URL" is printed once the cluster accepts calls.

To run the application in the current directory, use "slimfaas up" instead.`,
		Example: `  slimfaas local up
  slimfaas local up -f base.yaml -f test.yaml --clean`,
	}
	for _, c := range []*cobra.Command{c, up} {
		c.Flags().BoolVar(&o.noRestart, "no-restart", false, "do not restart components or functions that exit")
		c.Flags().BoolVar(&o.cleanState, "clean", false, "first delete the stored data, logs, ports and secrets")
		c.Args = noArgs
		c.RunE = func(c *cobra.Command, _ []string) error {
			m, err := o.readManifest()
			if err != nil {
				return err
			}
			return o.up(c, m)
		}
	}
	validate := &cobra.Command{
		Use:     "validate",
		Short:   "Check a manifest for errors",
		Long:    "Print each error in a manifest with its location. The exit status is 0 if it is valid, otherwise 2.",
		Example: "  slimfaas local validate -f slimfaas.local.yaml",
		Args:    noArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return o.validate(c) },
	}
	version := &cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: "  slimfaas local version",
		Args:    noArgs,
		Run:     func(c *cobra.Command, _ []string) { fmt.Fprintln(c.OutOrStdout(), telemetry.VersionLine("local")) },
	}
	help := &cobra.Command{
		Use:    "help",
		Short:  "Show this help",
		Hidden: true,
		Args:   noArgs,
		RunE:   func(*cobra.Command, []string) error { return c.Help() },
	}
	c.AddCommand(up, validate, o.statusCommand(), version, help)
	return c
}

// noArgs rejects positional arguments. If c has subcommands, it reports the argument as an unknown command.
func noArgs(c *cobra.Command, args []string) error {
	if len(args) > 0 && c.HasSubCommands() {
		return cli.UnknownCommandError(c, args[0])
	}
	// At least 0 and at most 0 arguments, so the message for too few can be empty.
	return cli.ArgsBetween(0, 0, "")(c, args)
}

// splitFileList splits comma-separated entries, unless a file has exactly that name.
func splitFileList(files []string) []string {
	var out []string
	for _, file := range files {
		if _, err := os.Stat(file); err == nil || !strings.Contains(file, ",") {
			out = append(out, file)
			continue
		}
		for part := range strings.SplitSeq(file, ",") {
			part = strings.TrimSpace(part)
			if part != "" {
				out = append(out, part)
			}
		}
	}
	return out
}

func (o *options) readManifest() (*manifest.Manifest, error) {
	return ReadManifest(o.manifestFiles, o.envFiles, o.environ)
}

// DefaultFile is the manifest that is read if none is named.
const DefaultFile = "slimfaas.local.yaml"

// ManifestFiles returns the manifests that the values of -f name, or DefaultFile if they name none.
func ManifestFiles(fileFlags []string) []string {
	if files := splitFileList(fileFlags); len(files) > 0 {
		return files
	}
	return []string{DefaultFile}
}

// ReadManifest reads the named manifests, with variables from environ and the env files.
func ReadManifest(files, envFiles, environ []string) (*manifest.Manifest, error) {
	vars := manifest.NewVariables(environ)
	shadowedNames, err := vars.LoadEnvFiles(envFiles)
	if err != nil {
		return nil, program.UsageErrorf("%w", err)
	}
	files = splitFileList(files)
	if len(files) == 0 {
		files = []string{DefaultFile}
		if _, err := os.Stat(DefaultFile); errors.Is(err, fs.ErrNotExist) {
			return nil, program.UsageErrorf(
				"%s: not found in this directory. Specify a manifest with -f, or run `slimfaas init` to create one", DefaultFile)
		}
	}
	m, err := manifest.Read(files, vars)
	if err != nil {
		return nil, asUsageError(err)
	}
	for _, name := range shadowedNames {
		m.Warnings = append(m.Warnings, manifest.Problem{
			Key:  "--env-file",
			Text: name + " is also set in the shell, whose value takes precedence",
		})
	}
	return m, nil
}

// asUsageError turns an invalid manifest into a usage error, which exits with status 2. That matches SlimFaas
// for .NET, the implementation that this one is compatible with.
func asUsageError(err error) error {
	if _, ok := errors.AsType[manifest.InvalidError](err); ok {
		return program.UsageErrorf("%w", err)
	}
	return err
}

// stateDir returns the absolute state directory: --state if it is set, and otherwise the manifest's.
func (o *options) stateDir(m *manifest.Manifest) string {
	if o.stateDirFlag == "" {
		return m.State.Directory
	}
	dir, err := filepath.Abs(o.stateDirFlag)
	if err != nil {
		return o.stateDirFlag // the working directory was deleted; using the path will report that
	}
	return dir
}

func (o *options) validate(c *cobra.Command) error {
	m, err := o.readManifest()
	if err != nil {
		return err
	}
	for _, p := range m.Warnings {
		fmt.Fprintln(c.OutOrStdout(), "warning: "+p.String())
	}
	for _, text := range o.missingProgramWarnings(m) {
		fmt.Fprintln(c.OutOrStdout(), "warning: "+text)
	}
	// Broken lists invalid annotations and job settings, which `up` tolerates but `validate` rejects.
	if len(m.Broken) > 0 {
		return asUsageError(manifest.InvalidError(m.Broken))
	}
	fmt.Fprintf(c.OutOrStdout(), "ok: %s with %s, %s, %s\n", m.Name, userinput.FormatCount(len(m.Functions), "function"),
		userinput.FormatCount(len(m.Processes), "process"), userinput.FormatCount(len(m.Jobs), "job"))
	return nil
}

// missingProgramWarnings returns a warning for each program or working directory of the manifest that does not exist
// here. A manifest that was copied from another machine often has such paths.
func (o *options) missingProgramWarnings(m *manifest.Manifest) (warnings []string) {
	warnIfMissing := func(key string, command []string, dir string, environment map[string]string) {
		if len(command) == 0 { // a function with a debugUrl, which the user starts, needs no command
			return
		}
		env := slices.Clone(o.environ)
		for name, value := range environment {
			env = append(env, name+"="+value)
		}
		// Expand substitutes {port} and {replica}. Port 0 leaves {port} as it is, and index 0 is the first
		// replica.
		if _, err := lookpath.FindExecutable(command, manifest.Expand(dir, 0, 0), env); err != nil {
			warnings = append(warnings, key+": "+err.Error())
		}
	}
	for i := range m.Functions {
		f := &m.Functions[i]
		warnIfMissing("functions."+f.Name, f.Command, f.Dir, f.Environment)
	}
	for i := range m.Jobs {
		j := &m.Jobs[i]
		warnIfMissing("jobs."+j.Name, j.Command, j.Dir, j.Environment)
	}
	for i := range m.Processes {
		p := &m.Processes[i]
		warnIfMissing("processes."+p.Name, p.Command, p.Dir, p.Environment)
	}
	return warnings
}

// Main runs a command line of bin/local, and returns the exit status.
func Main(ctx context.Context, args []string, t program.Terminal) int {
	// Wrap the command in a `slimfaas` parent, so that help and errors read as they do for `slimfaas local`.
	root := cli.AsParentCommand(&cobra.Command{Use: "slimfaas"})
	root.AddCommand(New(t.Environ, SameDirectory))
	return cli.Main(ctx, root, append([]string{"local"}, args...), t)
}
