package up

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/filewatch"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

func TestFollowLogResumesAtOffsetAndSurvivesRotation(t *testing.T) {
	t.Parallel()
	t.Run("polled", func(t *testing.T) { checkFollowLog(t, filepath.Join(t.TempDir(), "fn-shop-0.log"), nil) })
	t.Run("watched", func(t *testing.T) {
		dir := t.TempDir()
		watcher := filewatch.NewLogWatcher(dir)
		defer watcher.Close()
		changed := watcher.Subscribe("fn-shop-0.log")
		if changed == nil {
			t.Fatal("Subscribe() = nil, want a signal")
		}
		checkFollowLog(t, filepath.Join(dir, "fn-shop-0.log"), changed)
	})
}

func TestWatchedLogIsFollowedIntoANewDirectory(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "logs")
	path := filepath.Join(dir, "fn-shop-0.log")
	create := func(text string) {
		if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	create("one\n")
	watcher := filewatch.NewLogWatcher(dir)
	defer watcher.Close()
	lines := make(chan string, 2)
	go followLog(t.Context(), path, 0, watcher.Subscribe(filepath.Base(path)), func(line string) { lines <- line })
	for _, want := range []string{"one", "two"} {
		select {
		case line := <-lines:
			if line != want {
				t.Fatalf("line = %q, want %q", line, want)
			}
		case <-time.After(testkit.Deadline):
			t.Fatalf("no line, want %q", want)
		}
		create("two\n")
	}
}

func TestWatchedLogIsReadOnlyAtSignal(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "fn-shop-0.log")
	synctest.Test(t, func(t *testing.T) {
		changed, lines := notify.NewSignal(), make(chan string, 1)
		go followLog(t.Context(), path, 0, changed, func(line string) { lines <- line })
		synctest.Wait()
		if err := os.WriteFile(path, []byte("one\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		select {
		case line := <-lines:
			t.Fatalf("read %q without a signal, want no read", line)
		case <-time.After(time.Hour):
		}
		changed.Send()
		if line := <-lines; line != "one" {
			t.Errorf("line = %q, want %q", line, "one")
		}
	})
}

func checkFollowLog(t *testing.T, path string, changed notify.Signal) {
	write := func(text string) {
		file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err == nil {
			_, err = file.WriteString(text)
			_ = file.Close()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	write("before\n")
	startOffset := logSizes(filepath.Dir(path))[filepath.Base(path)]
	ctx, cancel := context.WithCancel(t.Context())
	lines, done := make(chan string, 10), make(chan struct{})
	go func() {
		defer close(done)
		followLog(ctx, path, startOffset, changed, func(line string) { lines <- line })
	}()
	expectLine := func(want string) {
		t.Helper()
		select {
		case line := <-lines:
			if line != want {
				t.Errorf("%q, want %q", line, want)
			}
		case <-time.After(testkit.Deadline):
			t.Fatalf("nothing, want %q", want)
		}
	}
	// A line of the form "--- TIME …" is the supervisor's note about the process, which followLog skips.
	write("--- 2026-01-02T03:04:05.678Z started, pid 5\none\ntw")
	expectLine("one")
	write("o\n")
	expectLine("two")
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}
	write("three\nfour")
	expectLine("three")
	// Cancellation flushes the last line, although it has no newline.
	cancel()
	<-done
	expectLine("four")
}

// The phrases complete "it sleeps", and give the idle time after which a function is scaled to zero.
func TestDescribeIdleTimeout(t *testing.T) {
	t.Parallel()
	var got []string
	for _, seconds := range []int{0, 1, 10, 60, 300} {
		got = append(got, describeIdleTimeout(seconds))
	}
	if want := []string{"after each call", "after 1s without calls", "after 10s without calls",
		"after 1m without calls", "after 5m without calls"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}
