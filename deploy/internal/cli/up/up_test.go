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
		first, err := (&options{functionName: name, saveManifest: true, environ: os.Environ()}).loadApplication(dir,
			[]string{"sh", "x"})
		if err != nil {
			t.Fatal(err)
		}
		if err := saveManifest(dir, first); err != nil {
			t.Fatal(err)
		}
		next, err := (&options{environ: os.Environ()}).loadApplication(dir, nil)
		if err != nil {
			t.Fatal(err)
		}
		detected, loaded := first.manifest.Functions[0], next.manifest.Functions[0]
		if loaded.Name != detected.Name || name != "" && loaded.Name != name ||
			!slices.Equal(loaded.Command, detected.Command) {
			t.Errorf("--name %q: %s ran %q, and now %s runs %q", name, detected.Name, detected.Command, loaded.Name,
				loaded.Command)
		}
		if saveManifest(dir, first) == nil {
			t.Error("an existing manifest was overwritten")
		}
	}
}
