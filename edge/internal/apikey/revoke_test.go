package apikey

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
)

func TestDeletingTheLastKeyRevokesIt(t *testing.T) {
	t.Parallel()
	const key = "the-only-key-in-the-file"
	keys := &Keys{path: filepath.Join(t.TempDir(), "keys"), log: slog.New(slog.DiscardHandler)}
	for i, poll := range []struct{ content, wantHolder string }{
		{"ci " + key, "ci"},
		{"", "ci"}, // the file may be in the middle of a rewrite
		{"ci " + key, "ci"},
		{"# ci " + key, "ci"},
		{"# ci " + key, ""},
		{"", ""},
		{"ci " + key, "ci"},
	} {
		if err := os.WriteFile(keys.path, []byte(poll.content), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := keys.reload(); keys.HolderOf(key) != poll.wantHolder {
			t.Errorf("poll %d: the holder is %q (%v), want %q", i, keys.HolderOf(key), err, poll.wantHolder)
		}
	}
}
