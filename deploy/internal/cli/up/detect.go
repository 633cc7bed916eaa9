package up

import (
	"path/filepath"

	"github.com/slimfaas/slimfaas/deploy/internal/cli/local"
	"github.com/slimfaas/slimfaas/deploy/internal/detect"
	"github.com/slimfaas/slimfaas/deploy/internal/lookpath"
	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/program"
)

// detectApplication generates the manifest for the project in dir. A non-empty name replaces the detected
// function name, and a non-empty argv the detected start command. environ holds the NAME=value lines that the
// application inherits. It fails if the executable of a start command is missing, because every start would
// fail.
func detectApplication(name, dir string, argv, environ []string) (*application, error) {
	detected, err := detect.WithName(name, dir, argv, environ)
	if err != nil {
		return nil, program.UsageErrorf("%w", err)
	}
	m, err := manifest.ReadText(filepath.Join(dir, local.DefaultFile), detected.Manifest, manifest.NewVariables(environ))
	if err != nil {
		return nil, err
	}
	for _, f := range m.Functions {
		// A function with a DebugURL is a process that the user starts, so it needs no executable.
		if _, err := lookpath.FindExecutable(f.Command, f.Dir, environ); err != nil && f.DebugURL == "" {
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
