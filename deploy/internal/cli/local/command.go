// Package local is `slimfaas local`: it runs, checks and shows the local stack. bin/local is the same.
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

	lookpath "github.com/slimfaas/slimfaas/deploy/internal/lookpath"
	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/cli"
	"github.com/slimfaas/slimfaas/shared/obs"
	"github.com/slimfaas/slimfaas/shared/program"
)

const about = `Run SlimFaas and its functions on this machine.

` + "`up`" + ` runs in the foreground until Ctrl-C, and prints "ready URL" when a call would succeed.

Several manifests merge from left to right, null removes; a comma separates them, too. Variables named EDGE_*, QUEUE_*, SCALER_* and LOG_* of
the environment reach the programs of that name. SLIMFAAS_LOCAL_TLS=true (or false) overrides cluster.tls of the manifest: links between the
programs are then mutual TLS, with certificates made in the state directory.`

// options are the flags.
type options struct {
	files     []string
	envFiles  []string
	state     string
	noRestart bool
	clean     bool
	environ   []string
	programs  Programs
}

// Programs says where edge, queue and scaler are.
type Programs int

// Values of Programs.
const (
	Beside      Programs = iota // in the folder of this program
	ThisProgram                 // this program is all of them, by the name that it is started with
)

// New makes the command. Without a sub-command it is up. environ has lines NAME=value.
func New(environ []string, programs Programs) *cobra.Command {
	o := &options{environ: environ, programs: programs}
	c := &cobra.Command{Use: "local", Short: "Run SlimFaas on this machine, without containers", Long: about, GroupID: cli.System}
	flags := c.PersistentFlags()
	flags.StringArrayVarP(&o.files, "file", "f", nil, "manifest (default slimfaas.local.yaml)")
	flags.StringArrayVar(&o.envFiles, "env-file", nil, "file of lines NAME=value for ${NAME} in the manifest; the environment counts more")
	flags.StringVar(&o.state, "state", "", "state directory (default: state.directory of the manifest)")
	up := &cobra.Command{Use: "up", Short: "Run it in the foreground until Ctrl-C"}
	for _, c := range []*cobra.Command{c, up} {
		c.Flags().BoolVar(&o.noRestart, "no-restart", false, "what dies stays dead, functions too")
		c.Flags().BoolVar(&o.clean, "clean", false, "forget data, logs, ports and secrets of the state directory first")
		c.Args = noWord
		c.RunE = func(c *cobra.Command, _ []string) error {
			m, err := o.read()
			if err != nil {
				return err
			}
			return o.up(c, m)
		}
	}
	validate := &cobra.Command{
		Use: "validate", Short: "Check a manifest: 0 fine, 2 with all that is wrong and where", Args: noWord,
		RunE: func(c *cobra.Command, _ []string) error { return o.validate(c) },
	}
	version := &cobra.Command{
		Use: "version", Short: "Print the version", Args: noWord,
		Run: func(c *cobra.Command, _ []string) { fmt.Fprintln(c.OutOrStdout(), obs.Describe("local")) },
	}
	help := &cobra.Command{
		Use: "help", Short: "Show this help", Hidden: true, Args: noWord,
		RunE: func(*cobra.Command, []string) error { return c.Help() },
	}
	c.AddCommand(up, validate, o.statusCommand(), version, help)
	return c
}

func noWord(c *cobra.Command, args []string) error {
	if len(args) > 0 && c.HasSubCommands() {
		return cli.Unknown(c, args[0])
	}
	return cli.Words(0, 0, "")(c, args)
}

// separate splits comma lists, unless a file has that very name.
func separate(files []string) []string {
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

func (o *options) read() (*manifest.Manifest, error) { return Read(o.files, o.envFiles, o.environ) }

// DefaultFile is the manifest that is read where none is named.
const DefaultFile = "slimfaas.local.yaml"

// Files returns the manifests that the values of -f name, or DefaultFile if they name none.
func Files(flags []string) []string {
	if files := separate(flags); len(files) > 0 {
		return files
	}
	return []string{DefaultFile}
}

// Read reads the manifest that a command line names, with the variables of its files.
func Read(files, envFiles, environ []string) (*manifest.Manifest, error) {
	vars := manifest.NewVariables(environ)
	shadowed, err := vars.AddFiles(envFiles)
	if err != nil {
		return nil, program.Misusef("%w", err)
	}
	files = separate(files)
	if len(files) == 0 {
		files = []string{DefaultFile}
		if _, err := os.Stat(DefaultFile); errors.Is(err, fs.ErrNotExist) {
			return nil, program.Misusef("%s: cannot be read: there is none here. Name a manifest with -f, or type `slimfaas init`, which writes one "+
				"for the application of this folder", DefaultFile)
		}
	}
	m, err := manifest.Read(files, vars)
	if err != nil {
		return nil, wrong(err)
	}
	for _, name := range shadowed {
		m.Warnings = append(m.Warnings, manifest.Problem{Key: "--env-file", Text: name + " is set in the shell, too, and the shell's value counts"})
	}
	return m, nil
}

// wrong makes a Failure of what is wrong in a manifest: it ends the program as a wrong command line does, as upstream's `slimfaas local`.
func wrong(err error) error {
	var invalid manifest.InvalidError
	if errors.As(err, &invalid) {
		return program.Misusef("%w", err)
	}
	return err
}

// stateDir is --state, else what the manifest says; always absolute.
func (o *options) stateDir(m *manifest.Manifest) string {
	if o.state == "" {
		return m.State.Directory
	}
	dir, err := filepath.Abs(o.state)
	if err != nil {
		return o.state // only when the working directory is gone: the next step will say so
	}
	return dir
}

func (o *options) validate(c *cobra.Command) error {
	m, err := o.read()
	if err != nil {
		return err
	}
	for _, p := range m.Warnings {
		fmt.Fprintln(c.OutOrStdout(), "warning: "+p.String())
	}
	for _, text := range o.absent(m) {
		fmt.Fprintln(c.OutOrStdout(), "warning: "+text)
	}
	if len(m.Broken) > 0 {
		return wrong(manifest.InvalidError(m.Broken))
	}
	k := m.Cluster
	fmt.Fprintf(c.OutOrStdout(), "ok: %s with %d functions, %d processes, %d jobs; %d queue nodes, %d edges, %d scalers; entry http://127.0.0.1:%d; state %s\n",
		m.Name, len(m.Functions), len(m.Processes), len(m.Jobs), k.Nodes, k.Edges, k.Scalers, k.EntrypointPort, o.stateDir(m))
	return nil
}

// absent names the programs and folders of a manifest that are not on this machine. A copied manifest still has the paths of the first one.
func (o *options) absent(m *manifest.Manifest) (all []string) {
	look := func(key string, command []string, dir string, environment map[string]string) {
		if len(command) == 0 { // somebody else runs it
			return
		}
		env := slices.Clone(o.environ)
		for name, value := range environment {
			env = append(env, name+"="+value)
		}
		if _, err := lookpath.Program(command, manifest.Expand(dir, 0, 0), env); err != nil {
			all = append(all, key+": "+err.Error())
		}
	}
	for i := range m.Functions {
		f := &m.Functions[i]
		look("functions."+f.Name, f.Command, f.Dir, f.Environment)
	}
	for i := range m.Jobs {
		j := &m.Jobs[i]
		look("jobs."+j.Name, j.Command, j.Dir, j.Environment)
	}
	for i := range m.Processes {
		p := &m.Processes[i]
		look("processes."+p.Name, p.Command, p.Dir, p.Environment)
	}
	return all
}

// Main runs a command line of bin/local.
func Main(ctx context.Context, args []string, t program.Terminal) int {
	root := cli.Group(&cobra.Command{Use: "slimfaas"})
	root.AddGroup(&cobra.Group{ID: cli.System, Title: "Commands:"})
	root.AddCommand(New(t.Environ, Beside))
	return cli.Main(ctx, root, append([]string{"local"}, args...), t)
}
