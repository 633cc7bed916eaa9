package up

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	local "github.com/slimfaas/slimfaas/deploy/internal/cli/local"
	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/program"
)

// application is what runs.
type application struct {
	manifest *manifest.Manifest
	text     []byte // of the manifest that was made up; nil: it was there
	found    map[string]found
	// sources are the absolute paths of the files that say what runs. They are read only once, and need not exist.
	sources []string
	// exactNames is set if the user chose the names of the functions, with --name or in a manifest.
	exactNames bool
}

// warnedOf reports whether a notice repeats a warning that was printed at the start.
func (a *application) warnedOf(notice string) bool {
	return slices.ContainsFunc(a.manifest.Warnings, func(p manifest.Problem) bool { return strings.HasSuffix(notice, p.String()) })
}

// totalGrace is the longest that the configured shutdowns can take if they run one after another.
func (a *application) totalGrace() (total time.Duration) {
	for _, f := range a.manifest.Functions {
		total += 2 * f.Shutdown.Timeout // for the shutdown hook, and again after SIGTERM
	}
	for _, p := range a.manifest.Processes {
		total += p.ShutdownTimeout
	}
	for _, j := range a.manifest.Jobs {
		total += j.ShutdownTimeout
	}
	return total
}

// found says how a function starts, and what said so.
type found struct{ command, because string }

func (o *options) application(folder string, args []string) (*application, error) {
	if o.name != "" && !manifest.IsValidFunctionName(o.name) {
		return nil, program.Misusef("%q cannot be the name of a function: use %s", o.name, manifest.FunctionNameRule)
	}
	_, err := os.Stat(filepath.Join(folder, local.DefaultFile))
	if len(args) > 0 && len(o.files) > 0 {
		return nil, program.Misusef("give a manifest or a command, not both")
	}
	if len(args) == 0 && (len(o.files) > 0 || !errors.Is(err, fs.ErrNotExist)) {
		if o.save {
			return nil, program.Misusef("--save writes what was found without a manifest, and there is one")
		}
		m, err := local.Read(o.files, o.envFiles, o.environ)
		if err != nil {
			return nil, err
		}
		a := &application{manifest: m, found: map[string]found{}, exactNames: true}
		a.sources = absolute(folder, slices.Concat(local.Files(o.files), o.envFiles)...)
		for _, f := range m.Functions {
			a.found[f.Name] = found{written(f.Command), filepath.Base(a.sources[0])}
		}
		return a, o.rename(a)
	}
	a, err := look(o.name, folder, args, o.environ)
	if err != nil {
		return nil, err
	}
	a.exactNames = o.name != ""
	if len(args) == 0 {
		a.sources = absolute(folder, local.DefaultFile, "Procfile", "Procfile.dev")
	}
	return a, nil
}

func absolute(folder string, paths ...string) []string {
	out := slices.Clone(paths)
	for i, path := range out {
		if !filepath.IsAbs(path) {
			out[i] = filepath.Join(folder, path)
		}
	}
	return out
}

// rename gives the function the name that was asked for.
func (o *options) rename(a *application) error {
	if o.name == "" {
		return nil
	}
	if len(a.manifest.Functions) != 1 {
		return program.Misusef("--name is for one function, and here are %d: the manifest names them", len(a.manifest.Functions))
	}
	old := a.manifest.Functions[0].Name
	parts := a.manifest.Parts()
	parts.Rename(map[string]string{old: o.name}, nil, nil)
	a.found[o.name] = a.found[old]
	return nil
}

// save writes the manifest that was made up.
func save(folder string, a *application) error {
	file, err := os.OpenFile(filepath.Join(folder, local.DefaultFile), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644) //nolint:gosec // for all who share the folder
	if errors.Is(err, fs.ErrExist) {
		return program.Misusef("%s is there already: remove it first", local.DefaultFile)
	}
	if err != nil {
		return fmt.Errorf("saving the manifest: %w", err)
	}
	_, err = file.Write(a.text)
	if err = errors.Join(err, file.Close()); err != nil {
		return fmt.Errorf("saving the manifest: %w", err)
	}
	return nil
}
