package logstore

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestDamageDoesNotDiscardTheVote(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"LastVoteCand", "candidate", "conf"} {
		dir := t.TempDir()
		log := openTestLog(t, dir, LogSegments)
		err := NewOfflineLog(log).Set([]byte("LastVoteCand"), []byte("candidate"))
		path := filepath.Join(dir, BoltFile)
		content, readErr := os.ReadFile(path)
		damaged := []byte(text)
		damaged[3] ^= 1
		content = bytes.ReplaceAll(content, []byte(text), damaged)
		if err := errors.Join(err, readErr, os.WriteFile(path, content, 0o600)); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(NewOfflineLog(log).SetUint64([]byte("CurrentTerm"), 2), log.Close()); !errors.Is(err, ErrDamaged) {
			t.Errorf("writing after damage to %q: error = %v, want %v", text, err, ErrDamaged)
		}
		if _, err := OpenDiskLog(dir, LogSegments); !errors.Is(err, ErrDamaged) {
			t.Errorf("opening after damage to %q: error = %v, want %v", text, err, ErrDamaged)
		}
	}
}
