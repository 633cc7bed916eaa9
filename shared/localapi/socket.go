package localapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxSocketPathLength returns the longest path that fits into sockaddr_un on an operating system. Including the
// NUL, that has 108 bytes on Linux and 104 on macOS.
func maxSocketPathLength(goos string) int {
	if goos == "darwin" {
		return 103
	}
	return 107
}

// Listen creates the API socket in the state directory with the given mode; connecting requires write
// permission. The caller must have exclusive use of the directory, because an existing socket is removed as
// stale.
func Listen(stateDir string, mode os.FileMode) (net.Listener, error) {
	return listen(runtime.GOOS, stateDir, mode)
}

func listen(goos, stateDir string, mode os.FileMode) (net.Listener, error) {
	path := filepath.Join(stateDir, wire.LocalSocket)
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("removing an old socket: %w", err)
	}
	shortPath, release, err := shortSocketPath(goos, stateDir)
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

// SocketPath returns the socket's path for a child process whose working directory is the state directory.
// The path is absolute unless that would be too long for a socket address.
func SocketPath(stateDir string) string {
	if path := filepath.Join(stateDir, wire.LocalSocket); len(path) <= maxSocketPathLength(runtime.GOOS) {
		return path
	}
	return wire.LocalSocket
}

// shortSocketPath returns a path to the socket that fits into a socket address. If the real path is too long,
// it opens the directory and goes through /proc/self/fd, or through a symlink on macOS, which has no /proc.
// The path is valid until release is called.
func shortSocketPath(goos, stateDir string) (path string, release func(), err error) {
	path = filepath.Join(stateDir, wire.LocalSocket)
	if len(path) <= maxSocketPathLength(goos) {
		return path, func() {}, nil
	}
	if goos == "darwin" {
		return symlinkedSocketPath(stateDir)
	}
	dir, err := os.Open(stateDir)
	if err != nil {
		return "", nil, fmt.Errorf("opening the state directory: %w", err)
	}
	return fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), wire.LocalSocket), func() { dir.Close() }, nil
}

// symlinkedSocketPath returns a path to the socket through a temporary symlink to the state directory. The symlink
// is in a new directory with mode 0700, so other users can neither follow nor replace it. Release removes both.
func symlinkedSocketPath(stateDir string) (path string, release func(), err error) {
	target, err := filepath.Abs(stateDir)
	if err != nil {
		return "", nil, fmt.Errorf("resolving the state directory: %w", err)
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
	return filepath.Join(link, wire.LocalSocket), release, nil
}

// dialSocket connects to the socket in the state directory.
func dialSocket(ctx context.Context, goos, stateDir string) (net.Conn, error) {
	shortPath, release, err := shortSocketPath(goos, stateDir)
	if err != nil {
		return nil, err
	}
	defer release()
	return (&net.Dialer{Timeout: readTimeout}).DialContext(ctx, "unix", shortPath)
}

// Client talks to an agent, the process that starts replicas on this machine, over its Unix socket.
type Client struct {
	http  http.Client
	token string
}

// NewClient returns a client for the socket in the state directory.
func NewClient(stateDir, token string) *Client {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return dialSocket(ctx, runtime.GOOS, stateDir)
	}
	return &Client{http: http.Client{Transport: &http.Transport{DialContext: dial}}, token: token}
}

// Status returns all components and functions.
func (c *Client) Status(ctx context.Context) (status wire.LocalStatus, err error) {
	err = c.getJSON(ctx, wire.LocalPathStatus, "the status", &status)
	return status, err
}

// InternalProcessGroups returns the process groups of the trusted functions and job runs.
func (c *Client) InternalProcessGroups(ctx context.Context) (groups []int, err error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	err = c.getJSON(ctx, wire.LocalPathInternalGroups, "the process groups", &groups)
	return groups, err
}

// getJSON decodes the response to a GET request into result. subject names it in errors.
func (c *Client) getJSON(ctx context.Context, path, subject string, result any) error {
	resp, err := c.do(ctx, http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("getting %s: unexpected response %s", subject, resp.Status)
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, 16<<20)).Decode(result); err != nil {
		return fmt.Errorf("reading %s: %w", subject, err)
	}
	return nil
}

// PostScaleRequest posts a scale or wake request to path. It returns the HTTP status and the function's current state,
// which is also set if the request was rejected.
func (c *Client) PostScaleRequest(
	ctx context.Context, path string, request any,
) (int, wire.LocalScaled, error) {
	body, err := json.Marshal(request)
	if err != nil {
		return 0, wire.LocalScaled{}, fmt.Errorf("encoding a request: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	resp, err := c.do(ctx, http.MethodPost, path, body)
	if err != nil {
		return 0, wire.LocalScaled{}, err
	}
	defer resp.Body.Close()
	var result wire.LocalScaled
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxBodyBytes)).Decode(&result); err != nil {
		return resp.StatusCode, result, fmt.Errorf("reading the response: %w", err)
	}
	return resp.StatusCode, result, nil
}

// Watch calls onEvent for every event until it returns false or the watch ends.
func (c *Client) Watch(ctx context.Context, onEvent func(wire.LocalEvent) bool) error {
	resp, err := c.do(ctx, http.MethodGet, wire.LocalPathWatch, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("watching: unexpected response %s", resp.Status)
	}
	decoder := json.NewDecoder(resp.Body)
	for {
		var e wire.LocalEvent
		if err := decoder.Decode(&e); err != nil {
			return fmt.Errorf("reading an event: %w", err)
		}
		if !onEvent(e) {
			return nil
		}
	}
}

func (c *Client) do(ctx context.Context, method, path string, body []byte) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://local"+path, bytes.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("creating a request: %w", err)
	}
	req.Header.Set("Authorization", "Bearer "+c.token)
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, fmt.Errorf("contacting the supervisor: %w", err)
	}
	return resp, nil
}
