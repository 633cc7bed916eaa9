package up

import (
	"os"
	"slices"
	"testing"
)

func TestSavedManifestReproducesDetectedApplication(t *testing.T) {
	for _, name := range []string{"", "shop", "my_shop", "123"} {
		dir := t.TempDir()
		t.Chdir(dir)
		// "sh x" is an arbitrary start command, as in `slimfaas up -- sh x`. It is never run.
		detectedApp, err := (&options{functionName: name, saveManifest: true, environ: os.Environ()}).loadApplication(dir,
			[]string{"sh", "x"})
		if err != nil {
			t.Fatal(err)
		}
		if err := saveManifest(detectedApp); err != nil {
			t.Fatal(err)
		}
		reloadedApp, err := (&options{environ: os.Environ()}).loadApplication(dir, nil)
		if err != nil {
			t.Fatal(err)
		}
		detected, loaded := detectedApp.manifest.Functions[0], reloadedApp.manifest.Functions[0]
		if loaded.Name != detected.Name || name != "" && loaded.Name != name ||
			!slices.Equal(loaded.Command, detected.Command) {
			t.Errorf("--name %q: %s ran %q, and now %s runs %q", name, detected.Name, detected.Command, loaded.Name,
				loaded.Command)
		}
		if saveManifest(detectedApp) == nil {
			t.Error("an existing manifest was overwritten")
		}
	}
}
