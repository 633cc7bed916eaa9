package up

import (
	"os"
	"slices"
	"testing"
)

func TestWhatIsSavedRunsNextTime(t *testing.T) {
	for _, name := range []string{"", "shop", "my_shop", "123"} {
		folder := t.TempDir()
		t.Chdir(folder)
		first, err := (&options{name: name, save: true, environ: os.Environ()}).application(folder, []string{"sh", "x"})
		if err != nil {
			t.Fatal(err)
		}
		if err := save(folder, first); err != nil {
			t.Fatal(err)
		}
		next, err := (&options{environ: os.Environ()}).application(folder, nil)
		if err != nil {
			t.Fatal(err)
		}
		ran, runs := first.manifest.Functions[0], next.manifest.Functions[0]
		if runs.Name != ran.Name || name != "" && runs.Name != name || !slices.Equal(runs.Command, ran.Command) {
			t.Errorf("--name %q: %s ran %q, and now %s runs %q", name, ran.Name, ran.Command, runs.Name, runs.Command)
		}
		if save(folder, first) == nil {
			t.Error("a manifest that was there is overwritten")
		}
	}
}
