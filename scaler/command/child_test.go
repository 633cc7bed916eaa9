package command

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestServeWithChild(t *testing.T) {
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o777); err != nil { // the command runs as another user where the test is root
		t.Fatal(err)
	}
	for parent := filepath.Dir(dir); parent != os.TempDir(); parent = filepath.Dir(parent) {
		if err := os.Chmod(parent, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	startedFIFO, stoppedFile := filepath.Join(dir, "running"), filepath.Join(dir, "ended")
	if err := errors.Join(syscall.Mkfifo(startedFIFO, 0o666), os.Chmod(startedFIFO, 0o666)); err != nil {
		t.Fatal(err)
	}
	runUntilSIGTERM := []string{
		"/bin/sh", "-c", `trap 'touch "$2"; exit 0' TERM; echo yes >"$1"; while :; do sleep 0.01; done`,
		"sh", startedFIFO, stoppedFile,
	}

	t.Run("child is stopped first", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		err := serveWithChild(ctx, runUntilSIGTERM, nil, func(serveCtx context.Context) error {
			_, err := os.ReadFile(startedFIFO) // blocks until the child writes to the FIFO
			cancel()
			<-serveCtx.Done()
			_, statErr := os.Stat(stoppedFile)
			return errors.Join(err, statErr)
		})
		if err != nil {
			t.Error(err)
		}
	})
	t.Run("child exit stops the server", func(t *testing.T) {
		err := serveWithChild(t.Context(), []string{"/bin/sh", "-c", "exit 3"}, nil, func(serveCtx context.Context) error {
			<-serveCtx.Done()
			return nil
		})
		if err == nil || !strings.Contains(err.Error(), "exit status 3") {
			t.Error(err)
		}
	})
	t.Run("server failure stops the child", func(t *testing.T) {
		serveErr := errors.New("no engine")
		err := serveWithChild(t.Context(), []string{"/bin/sleep", "60"}, nil, func(context.Context) error { return serveErr })
		if !errors.Is(err, serveErr) {
			t.Error(err)
		}
	})
}
