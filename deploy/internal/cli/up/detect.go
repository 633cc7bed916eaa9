package up

import (
	"path/filepath"

	"github.com/slimfaas/slimfaas/deploy/internal/cli/local"
	"github.com/slimfaas/slimfaas/deploy/internal/detect"
	"github.com/slimfaas/slimfaas/deploy/internal/lookpath"
	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/program"
)

// detectApplication generates the manifest for the project in dir. environ holds the NAME=value lines that the
// application inherits. It fails if a start command is refused or its executable is missing, because every start would
// fail.
func detectApplication(dir string, environ []string, o detect.Options) (*application, error) {
	detected, err := detect.WithOptions(dir, environ, o)
	if err != nil {
		return nil, program.UsageErrorf("%w", err)
	}
	m, err := manifest.ReadText(filepath.Join(dir, local.DefaultFile), detected.Manifest, manifest.NewVariables(environ))
	if err != nil {
		return nil, err
	}
	for _, f := range m.Functions {
		if _, err := lookpath.FindExecutable(f.Command, manifest.Expand(f.Dir, 0, 0), environ); err != nil {
			return nil, err
		}
	}
	m.Warnings = append(m.Warnings, detected.Warnings...)
	a := &application{manifest: m, generatedManifest: detected.Manifest, commandOrigins: map[string]commandOrigin{}}
	for _, f := range detected.Functions {
		a.commandOrigins[f.Name] = commandOrigin{f.Command, f.DetectedFrom}
	}
	return a, nil
}
