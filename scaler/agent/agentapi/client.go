package agentapi

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/unixsocket"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Listen creates the API socket in the state directory; see unixsocket.Listen.
func Listen(stateDir string, mode os.FileMode) (net.Listener, error) {
	return unixsocket.Listen(filepath.Join(stateDir, wire.LocalSocket), mode)
}

// SocketPath returns the socket's path for a child process whose working directory is the state directory.
// The path is absolute unless that would be too long for a socket address.
func SocketPath(stateDir string) string {
	if path := filepath.Join(stateDir, wire.LocalSocket); unixsocket.Fits(path) {
		return path
	}
	return wire.LocalSocket
}

// Client talks to an agent, the process that starts replicas on this machine, over its Unix socket.
type Client struct {
	http  http.Client
	token string
}

// NewClient returns a client for the socket in the state directory.
func NewClient(stateDir, token string) *Client {
	transport := unixsocket.NewTransport(filepath.Join(stateDir, wire.LocalSocket))
	return &Client{http: http.Client{Transport: transport}, token: token}
}

// Status returns all components and functions.
func (c *Client) Status(ctx context.Context) (status wire.LocalStatus, err error) {
	err = c.getJSON(ctx, wire.LocalPathStatus, "the status", &status)
	return status, err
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
