package agentapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func (s *Server) handleReload(w http.ResponseWriter, r *http.Request) {
	var request wire.LocalReload
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxJoinBytes)).Decode(&request); err != nil {
		writeJSON(w, http.StatusBadRequest, wire.LocalJoined{Error: "invalid request body: " + err.Error()})
		return
	}
	response, err := s.opts.Reload(r.Context(), request)
	if err != nil {
		response.Error = err.Error()
	}
	writeJSON(w, statusCode(err), response)
}

// Reload replaces the functions of a join, and waits until that is done.
func (c *Client) Reload(ctx context.Context, request wire.LocalReload) (wire.LocalJoined, error) {
	var result wire.LocalJoined
	body, err := json.Marshal(request)
	if err != nil {
		return result, fmt.Errorf("encoding the reload request: %w", err)
	}
	resp, err := c.do(ctx, http.MethodPost, wire.LocalPathReload, body)
	if err != nil {
		return result, err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxJoinBytes)).Decode(&result); err != nil {
		return result, fmt.Errorf("reading the response (%s): %w", resp.Status, err)
	}
	if result.Error != "" {
		return result, errors.New(result.Error)
	}
	return result, nil
}
