// Package up implements `slimfaas up`, which runs the application in a project directory on this machine, and
// the related commands `down` and `init`.
//
// Several projects share one stack: a set of SlimFaas processes that a supervisor runs in the background.
// Each `up` command is a session: a client of the supervisor that adds its project's functions, and removes
// them when it exits.
package up

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/deploy/internal/cli/local"
	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/shared/program/gctuning"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const longHelp = `Run the web application in the current directory. It sleeps when idle, and the next request wakes it.

Without a command, slimfaas.local.yaml defines what runs. Without that file, the start command is detected.
All directories share one SlimFaas, so their applications can call each other. Ctrl-C stops only this directory's
applications. Pending async calls are kept for the next start. Nothing is written to the directory without --save.

If two directories both have a function "api", each reaches its own, and the same holds for jobs. Streams, events
and data are shared, unless --isolated gives the directory a SlimFaas of its own.`

// options holds the command-line flags of `up`.
type options struct {
	manifestFiles       []string
	envFiles            []string
	functionName        string
	port                portFlag
	saveManifest        bool
	watch               bool
	reload              bool
	isolated            bool
	detach              bool
	isBackgroundProcess bool // this is the process that --detach started
	environ             []string
}

// New returns the `up` command. environ holds NAME=value lines.
func New(environ []string) *cobra.Command {
	o := &options{environ: environ}
	c := &cobra.Command{
		Use:   "up [-- COMMAND…]",
		Short: "Run the application in this directory, scaling to zero when idle",
		Example: `  slimfaas up               # detect and run the application
  slimfaas up -d            # in the background, until "slimfaas down"
  slimfaas up --reload      # apply an edit of the manifest
  slimfaas up --port 8080   # at http://127.0.0.1:8080
  slimfaas up -- npm start  # run this command
  slimfaas up --name shop -- python3 app.py`,
		Long:              longHelp,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE:              func(c *cobra.Command, args []string) error { return o.run(c, args) },
	}
	flags := c.Flags()
	flags.StringArrayVarP(&o.manifestFiles, "file", "f", nil,
		"manifest or Procfile (default slimfaas.local.yaml, if it exists)")
	flags.StringArrayVar(&o.envFiles, "env-file", nil,
		"file of NAME=value lines for ${NAME} in the manifest; the environment takes precedence")
	flags.StringVar(&o.functionName, "name", "",
		"function name (default: the directory's name); also adopts the names and calls of a moved directory")
	flags.Var(&o.port, "port", "HTTP port that leads to the application (default: chosen once, then kept)")
	flags.BoolVar(&o.saveManifest, "save", false, "save the detected configuration to slimfaas.local.yaml")
	flags.BoolVar(&o.watch, "watch", false, "restart functions and processes when their files change")
	flags.BoolVar(&o.reload, "reload", false, "apply the edited manifest to the running functions and jobs")
	flags.BoolVar(&o.isolated, "isolated", false, "run on a stack of its own, with free ports and separate data")
	flags.BoolVarP(&o.detach, "detach", "d", false, "run in the background; stop with slimfaas down")
	flags.BoolVar(&o.isBackgroundProcess, backgroundFlag, false, "internal: write to the log of --detach")
	flags.Lookup(backgroundFlag).Hidden = true
	return c
}

func (o *options) run(c *cobra.Command, args []string) error {
	dir, err := os.Getwd()
	if err != nil {
		return fmt.Errorf("getting the working directory: %w", err)
	}
	if o.reload {
		return o.requestReload(c.Context(), dir, args, c.OutOrStdout())
	}
	app, adoption, err := o.loadAndAdopt(c.Context(), dir, args)
	if err != nil {
		return err
	}
	if err := o.applyPortFlag(app.manifest); err != nil {
		return err
	}
	loadAgain := func() (*application, error) {
		effective := *o
		if adoption.keepsNames {
			effective.functionName = ""
		}
		app, err := effective.loadApplication(dir, args)
		if err != nil {
			return nil, err
		}
		return app, o.applyPortFlag(app.manifest)
	}
	if o.saveManifest {
		if err := saveManifest(app); err != nil {
			return err
		}
		fmt.Fprintln(c.OutOrStdout(), "wrote "+local.DefaultFile)
		if o.detach { // the background process reads that file, and no longer the Procfile
			printWarnings(c, app.manifest)
		}
		// A reload, and the background process, read that file.
		o.saveManifest = false
		if o.namesProcfile() {
			o.manifestFiles = []string{filepath.Join(app.manifest.Dir, local.DefaultFile)}
		}
	}
	// The registry is a directory that records this user's running sessions, so that `slimfaas down` finds
	// them.
	sessions, err := openRegistry(o.environ)
	if err != nil {
		return err
	}
	if err := o.checkIsolation(sessions, statedir.CanonicalPath(app.manifest.Dir)); err != nil {
		return err
	}
	if o.detach {
		projectDir := statedir.CanonicalPath(app.manifest.Dir)
		err := o.startDetached(c, args, sessions, projectDir)
		return statedir.ExplainFullDisk(filepath.Dir(sessions.logPath(projectDir)), err)
	}
	defer gctuning.TrimWhenQuiet()()
	printWarnings(c, app.manifest)
	// Choose between the shared stack and one dedicated to this project.
	location, err := o.locateStack(app.manifest)
	if err != nil {
		return err
	}
	if advice := o.adviseFormerStack(app, location, args); advice != "" {
		fmt.Fprintln(c.OutOrStdout(), advice)
	}
	s := &session{
		app:             app,
		location:        location,
		projectDir:      statedir.CanonicalPath(app.manifest.Dir),
		formerDir:       adoption.formerDir,
		upArgs:          o.repeatedArgs(args),
		environ:         o.environ,
		watchFiles:      o.watch,
		port:            int(o.port),
		loadApplication: loadAgain,
		reloadRequests:  make(chan chan<- wire.LocalJoined),
		printer:         newPrinter(c.OutOrStdout()),
		onReady:         func() {},
	}
	return statedir.ExplainFullDisk(location.stateDir, o.registerAndRun(c, s, sessions, dir))
}

func printWarnings(c *cobra.Command, m *manifest.Manifest) {
	for _, p := range append(m.Warnings, m.Broken...) {
		fmt.Fprintln(c.ErrOrStderr(), "warning: "+p.String())
	}
}

// registerAndRun runs a session so that `down` and `up --reload` find it. dir is the working directory.
func (o *options) registerAndRun(c *cobra.Command, s *session, sessions sessionRegistry, dir string) error {
	record := sessionRecord{
		ProjectDir: s.projectDir,
		WorkingDir: statedir.CanonicalPath(dir),
		Args:       o.backgroundArgs(nil),
		Name:       s.app.manifest.Name,
		StateDir:   s.location.stateDir,
	}
	if o.isBackgroundProcess {
		record.LogFile = sessions.logPath(s.projectDir)
		// Stdout is the log file here. truncatingLog empties it when it reaches its size limit.
		s.printer = newPrinter(&truncatingLog{file: os.Stdout})
	}
	entry, err := sessions.register(record)
	if err != nil { // not fatal: a project with its own state directory can run without a writable home
		fmt.Fprintf(c.ErrOrStderr(), "warning: `slimfaas down` will not find this directory: %v\n", err)
		return s.run(c.Context())
	}
	defer entry.remove()
	if stop, err := s.listenForReloads(sessions.path(os.Getpid(), socketDirExt)); err != nil {
		fmt.Fprintf(c.ErrOrStderr(), "warning: `slimfaas up --reload` will not work: %v\n", err)
	} else {
		defer stop()
	}
	s.onReady = entry.markReady
	return s.run(c.Context())
}
