package unixsocket

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

const socketName = "api.sock"

func TestListenAndDialWithLongPath(t *testing.T) {
	for _, goos := range []string{runtime.GOOS, "darwin"} {
		t.Run(goos, func(t *testing.T) {
			name := strings.Repeat("Zoé 100%d ", 12)
			t.Chdir(t.TempDir())
			if err := os.Mkdir(name, 0o700); err != nil {
				t.Fatal(err)
			}
			stateDir, err := filepath.Abs(name)
			if err != nil {
				t.Fatal(err)
			}
			t.Setenv("TMPDIR", stateDir) // too long to hold the symlink
			listener, err := listen(goos, filepath.Join(stateDir, socketName), 0o600)
			if err != nil {
				t.Fatal(err)
			}
			defer listener.Close()
			info, err := os.Lstat(filepath.Join(stateDir, socketName))
			if err != nil {
				t.Fatal(err)
			}
			if want := fs.ModeSocket | 0o600; info.Mode() != want {
				t.Errorf("mode = %v, want %v", info.Mode(), want)
			}
			for _, dir := range []string{stateDir, name} {
				conn, err := dial(t.Context(), goos, filepath.Join(dir, socketName))
				if err != nil {
					t.Fatal(err)
				}
				conn.Close()
			}
		})
	}
}

func TestMacOSUsesPrivateSymlinkAbove103Bytes(t *testing.T) {
	t.Parallel()
	stateDir := "/" + strings.Repeat("a", 103-len("//"+socketName))
	path, release, err := shortSocketPath("darwin", filepath.Join(stateDir, socketName))
	if err != nil {
		t.Fatal(err)
	}
	release()
	if want := filepath.Join(stateDir, socketName); path != want {
		t.Errorf("path = %q, want %q", path, want)
	}

	path, release, err = shortSocketPath("darwin", filepath.Join(stateDir+"a", socketName))
	if err != nil {
		t.Fatal(err)
	}
	tempDir := filepath.Dir(filepath.Dir(path))
	info, err := os.Lstat(tempDir)
	release()
	if err != nil {
		t.Fatal(err)
	}
	if len(path) > 103 || info.Mode().Perm() != 0o700 {
		t.Errorf("path %q is below a directory with mode %v, want at most 103 bytes and 0700", path, info.Mode())
	}
	if _, err := os.Lstat(tempDir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("%s is left after release: %v", tempDir, err)
	}
}
