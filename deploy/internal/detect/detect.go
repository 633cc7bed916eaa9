// Package detect determines how the application in a project directory is started, and generates a manifest
// for it: the slimfaas.local.yaml that tells SlimFaas what to run on this machine. Each supported ecosystem
// has a detector, which inspects files such as package.json or manage.py.
package detect

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
)

// Application is the result of Detect.
type Application struct {
	Manifest  []byte             // a slimfaas.local.yaml, with paths relative to the project
	Functions []Function         // a summary for the user
	Warnings  []manifest.Problem // about the Procfiles, or lines of one, that do not run
}

// Function describes a detected function to the user. For example, Name is "my-app", Command is "npm start",
// and DetectedFrom is "package.json".
type Function struct{ Name, Command, DetectedFrom string }

// startCommand describes how to start the part of an application that serves requests.
type startCommand struct {
	argv         []string // may contain the placeholder {port}
	shellLine    string   // a shell command, used instead of argv
	detectedFrom string   // the files that led to this command, shown to the user
	environment  map[string]string
	// envFile names a file of further variables, such as ".env". It is empty if there is none.
	envFile string
}

// appPlan is everything that a project runs.
type appPlan struct {
	webCommand     *startCommand
	processes      []procfileEntry // what runs beside the web server
	releaseCommand string          // the Procfile's `release` entry, which becomes a one-off job
	envFile        string          // the env file of processes and releaseCommand
	warnings       []manifest.Problem
}

// detectors are tried in order, and the first one that finds a command wins. A detector returns nil and no
// error if the project is not of its kind.
var detectors = []func(project) (*startCommand, error){
	detectNode, detectDjango, detectPython, detectRuby, detectPHP, detectGo,
	ifInstalled(detectDeno), ifInstalled(detectBun), detectStaticSite,
	detectHugo, detectCargo, detectMaven, detectGradle, detectDotnet, detectNodeIncludingAssetScripts,
	detectDeno, detectBun, detectBunMainFile,
}

// Options replace parts of the detection. All are optional.
type Options struct {
	Name     string   // the application's name
	Argv     []string // the user's command
	Procfile string   // the name of the Procfile in the directory
}

// Detect determines how the application in dir is started. If argv is not empty, it is the user's command and
// replaces detection. environ holds NAME=value lines. If nothing is detected, the error tells the user what
// to do.
func Detect(dir string, argv, environ []string) (Application, error) {
	return WithOptions(dir, environ, Options{Argv: argv})
}

// WithOptions is like Detect, with more choices.
func WithOptions(dir string, environ []string, o Options) (Application, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return Application{}, fmt.Errorf("resolving the directory: %w", err)
	}
	if info, err := os.Stat(dir); err != nil {
		return Application{}, fmt.Errorf("reading the directory: %w", err)
	} else if !info.IsDir() {
		return Application{}, fmt.Errorf("%s is not a directory", dir)
	}
	pr := project{dir: dir, environ: environ, nameOverride: o.Name}
	if len(o.Argv) > 0 {
		command := commandFromArgs(pr, o.Argv)
		if refusal := pr.checkCommand(command); refusal != "" {
			return Application{}, errors.New(refusal)
		}
		return pr.generateManifest(appPlan{webCommand: command})
	}
	plan, err := pr.readProcfile(o.Procfile)
	if err != nil {
		return Application{}, err
	}
	if plan.webCommand == nil {
		plan.webCommand, err = pr.detectServer()
		if err != nil {
			return Application{}, err
		}
	}
	if plan.webCommand == nil && len(plan.warnings) > 0 { // the other Procfile may have a server
		return Application{}, errors.Join(manifest.InvalidError(plan.warnings), pr.notFoundError())
	}
	if plan.webCommand == nil {
		return Application{}, pr.notFoundError()
	}
	return pr.generateManifest(plan)
}

// detectServer returns the command of the first detector that finds one, or nil.
func (pr project) detectServer() (*startCommand, error) {
	for _, detector := range detectors {
		if command, err := detector(pr); command != nil || err != nil {
			return command, err
		}
	}
	return nil, nil
}

// checkCommand returns why a command of the user would not run as it is written, or "".
func (pr project) checkCommand(c *startCommand) (refusal string) {
	return manifest.CheckCommand(c.writtenArgv(), manifest.NewVariables(pr.environ))
}

// commandFromArgs returns the command that the user gave. A single argument that contains spaces is a shell
// command, as in `up -- "npm start"`.
func commandFromArgs(pr project, argv []string) *startCommand {
	const detectedFrom = "the command line"
	if len(argv) == 1 && strings.ContainsAny(argv[0], " \t\n") && !pr.hasFile(argv[0]) {
		return &startCommand{shellLine: argv[0], detectedFrom: detectedFrom}
	}
	return &startCommand{argv: argv, detectedFrom: detectedFrom}
}
