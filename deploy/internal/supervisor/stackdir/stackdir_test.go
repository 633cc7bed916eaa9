package stackdir

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestStateDirIsLockedAndIgnoredByGit(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "state")
	// The last argument is how long to wait for the lock.
	first, err := Lock(t.Context(), dir, 0)
	if err != nil {
		t.Fatal(err)
	}
	// 1 is the number of queue nodes.
	if err := first.CreateDirs(1); err != nil {
		t.Fatal(err)
	}
	if text, err := os.ReadFile(filepath.Join(dir, ".gitignore")); err != nil ||
		!strings.HasSuffix(string(text), "\n*\n") {
		t.Errorf(".gitignore has %q, %v", text, err)
	}
	if _, err := Lock(t.Context(), dir, 0); err == nil || !strings.Contains(err.Error(), "is in use by another") {
		t.Errorf("a second supervisor: %v", err)
	}
	secondLockErr := make(chan error, 1)
	go func() {
		second, err := Lock(t.Context(), dir, time.Minute)
		if err == nil {
			second.Unlock()
		}
		secondLockErr <- err
	}()
	first.Unlock()
	if err := <-secondLockErr; err != nil {
		t.Errorf("after the end of the first: %v", err)
	}
}

func TestEmptyGitignoreIsRewritten(t *testing.T) {
	s := Dir{Root: t.TempDir()}
	if err := os.WriteFile(s.Path(".gitignore"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := s.CreateDirs(1); err != nil {
		t.Fatal(err)
	}
	if content, err := os.ReadFile(s.Path(".gitignore")); len(content) == 0 {
		t.Errorf(".gitignore is still empty: %v", err)
	}
}
