package agentapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxJoinBytes limits a join request, which holds a manifest of up to 1 MiB and a shell's environment.
const maxJoinBytes = 8 << 20

// Joins is the backend of the join route. In a join, a client such as a second `slimfaas up` adds its apps to the stack
// that a local supervisor process is already running on this machine. A wire.LocalJoin is the request, and each
// wire.LocalJoined is one message of the streamed response.
type Joins interface {
	// Join runs the requested apps until ctx is done, and returns when they have been removed. send writes a
	// message to the client and must not be called concurrently. Join returns the same errors as Backend.
	// After the first message, an error reaches the client as the last message instead of as an HTTP status.
	Join(ctx context.Context, request wire.LocalJoin, send func(wire.LocalJoined)) error
}

func (s *Server) handleJoin(w http.ResponseWriter, r *http.Request) {
	var request wire.LocalJoin
	// No read deadline is set, because it would later close this long-lived connection. Slow clients are not
	// a threat here: the client runs as the same user as the server.
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxJoinBytes)).Decode(&request); err != nil {
		writeJSON(w, http.StatusBadRequest, wire.LocalJoined{
			Type:  wire.LocalJoinEventError,
			Error: "invalid request body: " + err.Error(),
		})
		return
	}
	_, _ = io.Copy(io.Discard, r.Body) // net/http detects a disconnect only after the body is read
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	stream := &joinStream{w: w, controller: http.NewResponseController(w), cancelJoin: cancel}
	err := s.opts.Joins.Join(ctx, request, stream.send)
	if err == nil {
		return
	}
	s.opts.Log.Debug("join rejected or ended", "directory", request.Folder, "err", err)
	errorMessage := wire.LocalJoined{Type: wire.LocalJoinEventError, Error: err.Error()}
	if stream.hasWritten {
		stream.send(errorMessage)
		return
	}
	writeJSON(w, statusCode(err), errorMessage)
}

// joinStream writes the messages of a join response, one line of JSON each.
type joinStream struct {
	w          http.ResponseWriter
	controller *http.ResponseController
	cancelJoin func() // called when a write fails
	hasWritten bool
}

func (j *joinStream) send(message wire.LocalJoined) {
	text, err := json.Marshal(message)
	if err != nil { // cannot happen: the message holds only strings
		return
	}
	if !j.hasWritten {
		j.hasWritten = true
		j.w.Header().Set("Content-Type", "application/x-ndjson")
	}
	err = j.controller.SetWriteDeadline(time.Now().Add(writeTimeout))
	if err == nil {
		_, err = j.w.Write(append(text, '\n'))
	}
	if err == nil {
		err = j.controller.Flush()
	}
	if err != nil {
		j.cancelJoin()
	}
}

// Errors returned by Client.Join.
var (
	// ErrJoinUnsupported means that the running supervisor accepts no clients, as under `slimfaas local up`.
	ErrJoinUnsupported = errors.New("the running stack cannot be joined")
	// ErrSupervisorExited means that the response stream ended after the join was accepted.
	ErrSupervisorExited = errors.New("the supervisor has exited")
	// ErrSupervisorUnavailable means that the supervisor cannot be reached or is stopping.
	ErrSupervisorUnavailable = errors.New("the supervisor is unavailable")
)

// JoinRejectedError is the error with which the supervisor rejects or ends a join.
type JoinRejectedError struct {
	// Status is the HTTP status of the response. It is 200 if the join failed after it was accepted.
	Status int
	Reason string
}

func (r *JoinRejectedError) Error() string { return r.Reason }

// Join adds apps to the running stack and calls onMessage for each message of the response. The apps stay
// until Join returns, which it does when ctx is done or the supervisor exits.
func (c *Client) Join(ctx context.Context, request wire.LocalJoin, onMessage func(wire.LocalJoined)) error {
	body, err := json.Marshal(request)
	if err != nil {
		return fmt.Errorf("encoding the join request: %w", err)
	}
	resp, err := c.do(ctx, http.MethodPost, wire.LocalPathJoin, body)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrSupervisorUnavailable, err)
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusNotFound:
		return ErrJoinUnsupported
	case http.StatusServiceUnavailable:
		return ErrSupervisorUnavailable
	default:
		var failure wire.LocalJoined
		text, _ := io.ReadAll(io.LimitReader(resp.Body, maxBodyBytes)) // only for the error message
		if json.Unmarshal(text, &failure) != nil || failure.Error == "" {
			failure.Error = fmt.Sprintf("it responded with %s: %s", resp.Status, bytes.TrimSpace(text))
		}
		return &JoinRejectedError{Status: resp.StatusCode, Reason: failure.Error}
	}
	for decoder := json.NewDecoder(resp.Body); ; {
		var message wire.LocalJoined
		err := decoder.Decode(&message)
		switch {
		case err != nil && ctx.Err() != nil:
			return ctx.Err()
		case err != nil:
			return ErrSupervisorExited
		case message.Type == wire.LocalJoinEventError:
			return &JoinRejectedError{Status: http.StatusOK, Reason: message.Error}
		}
		onMessage(message)
	}
}
