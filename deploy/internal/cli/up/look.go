package up

import (
	"path/filepath"

	local "github.com/slimfaas/slimfaas/deploy/internal/cli/local"
	"github.com/slimfaas/slimfaas/deploy/internal/detect"
	lookpath "github.com/slimfaas/slimfaas/deploy/internal/lookpath"
	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/program"
)

// look says how the application in a folder starts. A program that is not there is told at once: no later start would find it.
func look(name, folder string, argv, environ []string) (*application, error) {
	detected, err := detect.DetectNamed(name, folder, argv, environ)
	if err != nil {
		return nil, program.Misusef("%w", err)
	}
	m, err := manifest.ReadText(filepath.Join(folder, local.DefaultFile), detected.Manifest, manifest.NewVariables(environ))
	if err != nil {
		return nil, err
	}
	for _, f := range m.Functions {
		if _, err := lookpath.Program(f.Command, f.Dir, environ); err != nil && f.DebugURL == "" {
			return nil, err
		}
	}
	a := &application{manifest: m, text: detected.Manifest, found: map[string]found{}}
	for _, f := range detected.Functions {
		a.found[f.Name] = found{f.Command, f.Evidence}
	}
	return a, nil
}
