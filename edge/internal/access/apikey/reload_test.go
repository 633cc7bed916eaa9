package apikey

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestOnlyKeysInTheFileAreValid(t *testing.T) {
	t.Parallel()
	const (
		ci      = "ci " + ciKey + "\n"
		partner = "partner the-key-of-a-partner\n"
		missing = "the file is deleted"
	)
	file := filepath.Join(t.TempDir(), "keys")
	writeFile(t, file, ci+partner)
	keys, err := Open(file, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	for i, poll := range []struct{ content, wantHolders, wantProblem string }{
		{ci + partner, "ci partner", ""},
		{ci + "partner\n", "ci", "keys: line 2: expected a name and a key"},
		{ci + partner, "ci partner", ""},
		{"partner revoked\n" + ci, "ci", "keys: line 1: the key has 7 characters"},
		{partner + "other 0123456789abcdefg # a comment\n", "partner", "keys: line 2"},
		{"partner\n", "", "keys: line 1"},
		{ci, "ci", ""},
		{"", "ci", ""}, // the file may be in the middle of a rewrite
		{ci, "ci", ""},
		{"# " + ci, "ci", ""},
		{"# " + ci, "", "contains no keys"},
		{ci, "ci", ""},
		{missing, "ci", ""},
		{missing, "", "keys: the file cannot be read"},
		{"", "", "contains no keys"},
		{partner, "partner", ""},
	} {
		writeFile(t, file, poll.content)
		if poll.content == missing {
			if err := os.Remove(file); err != nil {
				t.Fatal(err)
			}
		}
		keys.reload()
		holders := strings.TrimSpace(keys.HolderOf(ciKey) + " " + keys.HolderOf("the-key-of-a-partner"))
		if holders != poll.wantHolders {
			t.Errorf("poll %d of %q: holders = %q, want %q", i, poll.content, holders, poll.wantHolders)
		}
		problems := strings.Join(keys.Problems(), "\n")
		if !strings.Contains(problems, poll.wantProblem) || (problems == "") != (poll.wantProblem == "") {
			t.Errorf("poll %d of %q: Problems() = %q, want %q", i, poll.content, problems, poll.wantProblem)
		}
	}
}
