// Package agentclient is the orchestrator driver for the local stack and for Docker. It is an HTTP client of an agent:
// the process that starts and stops replicas as a kubelet would. The agent is either the local supervisor or the Docker
// agent (package dockeragent), and listens on a Unix socket.
package agentclient

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/util/truncate"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// requestTimeout bounds one non-streaming request. The agent normally responds in milliseconds.
	requestTimeout = 5 * time.Second
	// maxResponseBytes limits the response to such a request.
	maxResponseBytes = 64 << 10
)

// Options configures a Driver. All fields except Log are required.
type Options struct {
	Socket string // path of the agent's Unix socket
	Token  string // bearer token for the agent's API
	Log    *slog.Logger
}

// Driver implements orchestrator.Orchestrator.
type Driver struct {
	token  string
	log    *slog.Logger
	client *http.Client
}

var _ orchestrator.Orchestrator = (*Driver)(nil)

// New returns a Driver. It does not connect until first used.
func New(options Options) *Driver {
	log := options.Log
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	dialer := &net.Dialer{Timeout: 2 * time.Second}
	transport := &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return dialer.DialContext(ctx, "unix", options.Socket)
		},
		MaxIdleConns:        16,
		MaxIdleConnsPerHost: 16,
		IdleConnTimeout:     time.Minute,
	}
	return &Driver{token: options.Token, log: log, client: &http.Client{Transport: transport}}
}

// Close closes idle connections. Requests in progress end with their contexts.
func (d *Driver) Close() { d.client.CloseIdleConnections() }

// Scale implements orchestrator.Orchestrator.
func (d *Driver) Scale(ctx context.Context, request orchestrator.ScaleRequest) (orchestrator.ScaleResult, error) {
	revision, err := parseRevision(request.IfRevision)
	if err != nil {
		return orchestrator.ScaleResult{}, fmt.Errorf("scale %s: %w", request.Function, err)
	}
	path := wire.LocalPathScale
	if request.ForceStop {
		path += "?end=true" // stop the removed replicas instead of pausing them
	}
	return d.postScale(ctx, path, request.Function, wire.LocalScale{
		Function:   request.Function,
		Replicas:   request.Replicas,
		Victims:    request.Victims,
		Epoch:      request.Epoch,
		IfRevision: revision,
	})
}

// Wake implements orchestrator.Orchestrator. It ignores the replica count that the caller passes, because the
// agent derives the same count from the function's SlimFaas/ReplicasAtStart annotation.
func (d *Driver) Wake(
	ctx context.Context, function string, ifRevision orchestrator.Revision, _ int,
) (orchestrator.ScaleResult, error) {
	revision, err := parseRevision(ifRevision)
	if err != nil {
		return orchestrator.ScaleResult{}, fmt.Errorf("wake %s: %w", function, err)
	}
	return d.postScale(ctx, wire.LocalPathWake, function, wire.LocalWake{Function: function, IfRevision: revision})
}

var _ orchestrator.UserStopKeeper = (*Driver)(nil)

// EndUserStop implements orchestrator.UserStopKeeper.
func (d *Driver) EndUserStop(ctx context.Context, function string, wokenAt time.Time) error {
	request := wire.LocalOperatorWake{Function: function, UnixMs: wokenAt.UnixMilli()}
	return d.callJSON(ctx, http.MethodPost, wire.LocalPathEndUserStop, request, &struct{}{})
}

// postScale sends a scale or wake request, and maps the response status to the errors of package
// orchestrator.
func (d *Driver) postScale(ctx context.Context, path, function string, body any) (orchestrator.ScaleResult, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	encoded, err := json.Marshal(body)
	if err != nil {
		return orchestrator.ScaleResult{}, fmt.Errorf("encode the request for %s: %w", function, err)
	}
	request, err := d.newRequest(ctx, http.MethodPost, path, bytes.NewReader(encoded))
	if err != nil {
		return orchestrator.ScaleResult{}, err
	}
	response, err := d.client.Do(request)
	if err != nil {
		return orchestrator.ScaleResult{}, fmt.Errorf("%s %s: %w: %w", path, function, orchestrator.ErrUnreachable, err)
	}
	defer response.Body.Close()
	rawBody, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	if err != nil {
		return orchestrator.ScaleResult{}, fmt.Errorf("%s %s: read response: %w: %w",
			path, function, orchestrator.ErrUnreachable, err)
	}
	var decoded wire.LocalScaled
	decodeErr := json.Unmarshal(rawBody, &decoded)
	state := orchestrator.ScaleResult{DesiredReplicas: decoded.DesiredReplicas, Revision: formatRevision(decoded.Revision)}
	switch response.StatusCode {
	case http.StatusOK:
		if decodeErr != nil {
			return orchestrator.ScaleResult{}, fmt.Errorf("%s %s: decode response: %w: %w",
				path, function, orchestrator.ErrUnreachable, decodeErr)
		}
		return state, nil
	case http.StatusConflict:
		return state, fmt.Errorf("%s %s: %w", path, function, &orchestrator.ConflictError{Function: function, Current: state})
	case http.StatusPreconditionFailed:
		return state, fmt.Errorf("%s %s: %w", path, function, orchestrator.ErrStaleEpoch)
	case http.StatusNotFound:
		return state, fmt.Errorf("%s %s: %w", path, function, orchestrator.ErrNotFound)
	default:
		return state, fmt.Errorf("%s %s: %w: status %d: %s", path, function, orchestrator.ErrRefused, response.StatusCode,
			errorMessage(decoded.Error, rawBody))
	}
}

func (d *Driver) newRequest(ctx context.Context, method, path string, body io.Reader) (*http.Request, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://local"+path, body)
	if err != nil {
		return nil, fmt.Errorf("create request %s: %w", path, err)
	}
	request.Header.Set("Authorization", "Bearer "+d.token)
	if body != nil {
		request.Header.Set("Content-Type", "application/json")
	}
	return request, nil
}

// errorMessage returns the agent's error message, or the start of the raw response body if there is none.
func errorMessage(message string, rawBody []byte) string {
	if message != "" {
		return message
	}
	const maxShownBytes = 200
	return string(truncate.Prefix(rawBody, maxShownBytes))
}

var errForeignRevision = errors.New("revision was not issued by this orchestrator")

// parseRevision converts a revision (the version of a function's replica count) to the agent's numeric form,
// in which 0 matches any revision.
func parseRevision(revision orchestrator.Revision) (uint64, error) {
	if revision == "" {
		return 0, nil
	}
	n, err := strconv.ParseUint(string(revision), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%w: %q", errForeignRevision, revision)
	}
	return n, nil
}

func formatRevision(revision uint64) orchestrator.Revision {
	return orchestrator.Revision(strconv.FormatUint(revision, 10))
}
