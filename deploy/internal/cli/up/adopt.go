package up

import (
	"context"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
)

// adoption is what --name means if it names something of a directory that is gone. The zero value is no adoption.
type adoption struct {
	formerDir string
	// keepsNames is set if --name only identifies formerDir, and renames no function.
	keepsNames bool
	// keepsSubstitute is set if --name asks for the project's own numbered name, and so not for the declared one.
	keepsSubstitute bool
}

// adoptedKinds is the order in which the value of --name is looked up.
var adoptedKinds = []string{statedir.FunctionKind, statedir.JobKind, statedir.ProcessKind}

// loadAndAdopt loads the application, takes over the former stack that --name identifies, if any, and finds out what
// --name means for the application. It reads a manifest only once, because that or an env file may be a pipe.
func (o *options) loadAndAdopt(ctx context.Context, dir string, args []string) (*application, adoption, error) {
	unnamed := *o
	unnamed.functionName = ""
	app, err := unnamed.loadApplication(dir, args)
	if o.functionName == "" {
		return app, adoption{}, err
	}
	needsName := err != nil && !o.usesManifest(dir, args) // the directory's name may be no valid function name
	if needsName {
		app, err = o.loadApplication(dir, args)
	}
	if err != nil {
		return nil, adoption{}, err
	}
	location, err := o.locateStack(app.manifest)
	if err != nil {
		return nil, adoption{}, err
	}
	if former, found := o.findFormerStack(app, location); found && !exists(location.stateDir) {
		if err := former.moveTo(ctx, location.stateDir); err != nil {
			return nil, adoption{}, err
		}
	}
	found := o.findAdoption(app, location)
	switch {
	case needsName:
		found.keepsNames = false
	case found.keepsNames:
		app.namesAreExplicit = app.namesAreExplicit && !found.keepsSubstitute
	case app.generatedManifest == nil:
		if err = o.checkNameFlag(); err == nil {
			err = o.applyNameFlag(app)
		}
	default:
		app, err = o.loadApplication(dir, args)
	}
	return app, found, err
}

// findAdoption looks up the value of --name among the names of the project's stack.
func (o *options) findAdoption(app *application, location stackLocation) adoption {
	entries, _ := statedir.ReadNames(filepath.Join(location.stateDir, statedir.NamesFile)) // the supervisor reports it
	found := chooseAdoption(o.functionName, app.manifest, entries)
	if found == (adoption{}) && app.generatedManifest == nil {
		return chooseRepeatedAdoption(o.functionName, app.manifest, entries)
	}
	return found
}

// chooseRepeatedAdoption lets the command that has adopted a name be run again: a name that the project has for
// something that it declares renames nothing.
func chooseRepeatedAdoption(name string, m *manifest.Manifest, entries []statedir.NameEntry) adoption {
	projectDir := statedir.CanonicalPath(m.Dir)
	for _, kind := range adoptedKinds {
		for _, own := range entries {
			if own.Kind != kind || own.Name != name || own.ProjectDir != projectDir {
				continue
			}
			if !declares(m, kind, own.DeclaredName) {
				return adoption{}
			}
			return adoption{keepsNames: true, keepsSubstitute: own.Name != own.DeclaredName}
		}
	}
	return adoption{}
}

// chooseAdoption decides what `--name name` adopts. The only function of a project still gets that name, unless it
// already is the function or job that had it.
func chooseAdoption(name string, m *manifest.Manifest, entries []statedir.NameEntry) adoption {
	for _, kind := range adoptedKinds {
		for _, former := range entries {
			if former.Kind != kind || former.Name != name || !statedir.IsGone(former.ProjectDir) {
				continue
			}
			keepsNames := len(m.Functions) != 1 || declares(m, kind, former.DeclaredName)
			if keepsNames || kind == statedir.FunctionKind {
				return adoption{formerDir: former.ProjectDir, keepsNames: keepsNames}
			}
		}
	}
	return adoption{}
}

func declares(m *manifest.Manifest, kind, name string) bool {
	switch kind {
	case statedir.FunctionKind:
		return slices.ContainsFunc(m.Functions, func(f manifest.Function) bool { return f.Name == name })
	case statedir.JobKind:
		return slices.ContainsFunc(m.Jobs, func(j manifest.Job) bool { return j.Name == name })
	}
	return slices.ContainsFunc(m.Processes, func(p manifest.Process) bool { return p.Name == name })
}

// repeatedArgs returns the arguments that a suggested `slimfaas up --name` needs to run the same application.
func (o *options) repeatedArgs(command []string) (args []string) {
	if o.isolated {
		args = append(args, isolatedArg)
	}
	for _, file := range o.manifestFiles {
		args = append(args, "-f", file)
	}
	for _, file := range o.envFiles {
		args = append(args, "--env-file", file)
	}
	if o.port != 0 {
		args = append(args, "--port", strconv.Itoa(int(o.port)))
	}
	if len(command) > 0 {
		args = slices.Concat(args, []string{"--"}, command)
	}
	return args
}
