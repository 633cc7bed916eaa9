package operate

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/operate/backup"
)

func TestFailedBackupKeepsThePreviousOne(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var complete bytes.Buffer
	w, err := backup.NewWriter(&complete, backup.Header{Size: 5})
	must(err)
	_, err = io.WriteString(w, "state")
	must(err)
	must(w.Close())
	bin := t.TempDir()
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	t.Setenv("SOURCE", filepath.Join(bin, "source"))
	must(os.WriteFile(os.Getenv("SOURCE"), complete.Bytes(), 0o600))
	const previous = "previous"
	for script, want := range map[string]string{
		`cat "$SOURCE"`:         complete.String(),
		`cat "$SOURCE"; exit 1`: previous,
		`head -c $(($(wc -c < "$SOURCE") - 1)) "$SOURCE"`: previous,
		`echo forbidden >&2; exit 1`:                      previous,
		`true`:                                            previous,
	} {
		must(os.WriteFile(filepath.Join(bin, "kubectl"), []byte("#!/bin/sh\n"+script), 0o700))
		path := filepath.Join(t.TempDir(), "backup")
		must(os.WriteFile(path, []byte(previous), 0o600))
		err := Run(t.Context(), []string{"backup", path, "-n", "x", "--force"}, Settings{},
			Streams{Out: io.Discard, Err: io.Discard})
		got, _ := os.ReadFile(path)
		files, _ := os.ReadDir(filepath.Dir(path))
		if string(got) != want || (err != nil) != (want == previous) || len(files) != 1 {
			t.Errorf("%s: error %v, files %v, content %q", script, err, files, got)
		}
	}
}
