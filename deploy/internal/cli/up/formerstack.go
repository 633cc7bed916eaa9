package up

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
)

// formerStack is the separate stack of a directory that is gone. The path of its state directory derives from that of
// the project, so a project that has moved does not find it.
type formerStack struct {
	stateDir   string
	projectDir string
	name       string // the value of --name that adopts it
}

// findFormerStack returns the most recently started stack that --name adopts or, without that flag, that the project
// may have had before a move.
func (o *options) findFormerStack(app *application, location stackLocation) (latest formerStack, found bool) {
	root, err := statedir.Root(o.environ)
	if err != nil || location.stateDir != statedir.DedicatedStackDir(root, app.manifest.Dir) {
		return formerStack{}, false
	}
	var latestStart time.Time
	dirs, _ := os.ReadDir(root) // without it, nothing has run
	for _, dir := range dirs {
		stateDir := filepath.Join(root, dir.Name())
		path := filepath.Join(stateDir, statedir.NamesFile)
		info, err := os.Stat(path)
		if err != nil || !info.ModTime().After(latestStart) {
			continue
		}
		entries, _ := statedir.ReadNames(path) // an unreadable file has no names
		for _, entry := range entries {
			if stateDir == statedir.DedicatedStackDir(root, entry.ProjectDir) && o.mayAdopt(app, entry) {
				latest = formerStack{stateDir: stateDir, projectDir: entry.ProjectDir, name: entry.Name}
				latestStart = info.ModTime()
				break
			}
		}
	}
	return latest, !latestStart.IsZero()
}

// mayAdopt reports whether --name adopts the entry or, without that flag, whether it is worth suggesting.
func (o *options) mayAdopt(app *application, entry statedir.NameEntry) bool {
	if o.functionName != "" {
		return chooseAdoption(o.functionName, app.manifest, []statedir.NameEntry{entry}).formerDir != ""
	}
	// A guessed name may have changed with that of the directory.
	isGuessed := !app.namesAreExplicit && entry.Kind == statedir.FunctionKind
	return statedir.IsGone(entry.ProjectDir) && (isGuessed || declares(app.manifest, entry.Kind, entry.DeclaredName))
}

// moveTo makes the stack that of another project, unless it is running. stateDir must not exist.
func (f formerStack) moveTo(ctx context.Context, stateDir string) error {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	release, err := acquireFileLock(ctx, filepath.Join(f.stateDir, supervisorLockName)) // a supervisor holds it
	if err != nil {
		return fmt.Errorf("%s is still running as %s: run %s, and try again",
			f.projectDir, f.name, statedir.DownCommand(f.projectDir))
	}
	defer release()
	if err := os.Rename(f.stateDir, stateDir); err != nil {
		return fmt.Errorf("adopting the data of %s: %w", f.projectDir, err)
	}
	return nil
}

// adviseFormerStack says how to adopt a formerStack, at a project's first start and when --name could not do it.
// Two stacks cannot be merged, so the user has to set aside what the project has stored since.
func (o *options) adviseFormerStack(app *application, location stackLocation, command []string) string {
	hasStarted := exists(location.stateDir)
	if hasStarted && o.functionName == "" {
		return ""
	}
	former, found := o.findFormerStack(app, location)
	if !found {
		return ""
	}
	return fmt.Sprintf("if this directory was %s, which is gone, %s adopts its stored calls and data. "+
		"First run `slimfaas down`, and move away %s, which holds what this directory has stored since",
		former.projectDir, statedir.UpCommand(former.name, o.repeatedArgs(command)), location.stateDir)
}
