package rpc

import (
	"context"
	"errors"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/httpapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Ask is the RPC that serves an operator's HTTP request, which an edge has forwarded to the queue's leader. Package
// httpapi has the routes.
func (s *Server) Ask(
	ctx context.Context, r *connect.Request[wire.AskRequest],
) (*connect.Response[wire.AskResponse], error) {
	resp, err := httpapi.Serve(ctx, leaderAPI{s}, r.Msg)
	if errors.Is(err, httpapi.ErrNoRoute) {
		return nil, connect.NewError(connect.CodeUnimplemented, err)
	}
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(resp), nil
}

// leaderAPI adapts Server to httpapi.Queue, through which those routes access the queue. Its methods return
// RPC errors.
type leaderAPI struct{ *Server }

// ReadState calls read with a state machine that includes everything committed so far. It fails unless this node
// is the leader.
func (l leaderAPI) ReadState(ctx context.Context, read func(*fsm.Machine)) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := l.config.Node.ReadBarrier(ctx); err != nil {
		return l.toRPCError(err)
	}
	l.config.Node.View(read)
	return nil
}
