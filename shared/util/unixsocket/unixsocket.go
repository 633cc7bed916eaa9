// Package unixsocket listens on and connects to Unix sockets whose path may be too long for a socket address.
package unixsocket

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"time"
)

const dialTimeout = 5 * time.Second

// maxSocketPathLength returns the longest path that fits into sockaddr_un on an operating system. Including the
// NUL, that has 108 bytes on Linux and 104 on macOS.
func maxSocketPathLength(goos string) int {
	if goos == "darwin" {
		return 103
	}
	return 107
}

// Listen creates the socket at path with the given mode; connecting requires write permission. The caller must have
// exclusive use of the directory, because an existing socket is removed as stale.
func Listen(path string, mode os.FileMode) (net.Listener, error) {
	return listen(runtime.GOOS, path, mode)
}

func listen(goos, path string, mode os.FileMode) (net.Listener, error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("removing an old socket: %w", err)
	}
	shortPath, release, err := shortSocketPath(goos, path)
	if err != nil {
		return nil, err
	}
	defer release()
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: shortPath})
	if err != nil {
		return nil, fmt.Errorf("listening on %s: %w", path, err)
	}
	listener.SetUnlinkOnClose(false) // shortPath may be invalid at Close; the next Listen removes the file
	if err := os.Chmod(path, mode); err != nil {
		_ = listener.Close()
		return nil, fmt.Errorf("setting socket permissions: %w", err)
	}
	return listener, nil
}

// Fits reports whether path fits into a socket address, so that net.Dial can connect to it.
func Fits(path string) bool { return len(path) <= maxSocketPathLength(runtime.GOOS) }

// shortSocketPath returns a path to the socket that fits into a socket address. If the real path is too long,
// it opens the directory and goes through /proc/self/fd, or through a symlink on macOS, which has no /proc.
// The path is valid until release is called.
func shortSocketPath(goos, path string) (shortPath string, release func(), err error) {
	if len(path) <= maxSocketPathLength(goos) {
		return path, func() {}, nil
	}
	if goos == "darwin" {
		return symlinkedSocketPath(path)
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return "", nil, fmt.Errorf("opening the socket's directory: %w", err)
	}
	return fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(path)), func() { dir.Close() }, nil
}

// symlinkedSocketPath returns a path to the socket through a temporary symlink to its directory. The symlink
// is in a new directory with mode 0700, so other users can neither follow nor replace it. Release removes both.
func symlinkedSocketPath(path string) (shortPath string, release func(), err error) {
	target, err := filepath.Abs(filepath.Dir(path))
	if err != nil {
		return "", nil, fmt.Errorf("resolving the socket's directory: %w", err)
	}
	// $TMPDIR may itself be too long, or let other users rename its entries. /tmp is short and sticky.
	dir, err := os.MkdirTemp("/tmp", "slimfaas-")
	if err != nil {
		return "", nil, fmt.Errorf("shortening the socket path: %w", err)
	}
	link := filepath.Join(dir, "state")
	release = func() {
		_ = os.Remove(link)
		_ = os.Remove(dir)
	}
	if err := os.Symlink(target, link); err != nil {
		release()
		return "", nil, fmt.Errorf("shortening the socket path: %w", err)
	}
	return filepath.Join(link, filepath.Base(path)), release, nil
}

// NewTransport returns a transport that sends every request to the socket at path.
func NewTransport(path string) *http.Transport {
	return &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return dial(ctx, runtime.GOOS, path)
	}}
}

// dial connects to the socket at path.
func dial(ctx context.Context, goos, path string) (net.Conn, error) {
	shortPath, release, err := shortSocketPath(goos, path)
	if err != nil {
		return nil, err
	}
	defer release()
	return (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "unix", shortPath)
}
