package rpc

import (
	"context"
	"errors"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/httpapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Ask answers a person's request that an edge has passed on.
func (s *Server) Ask(
	ctx context.Context, r *connect.Request[wire.AskRequest],
) (*connect.Response[wire.AskResponse], error) {
	answer, err := httpapi.Answer(ctx, leader{s}, r.Msg)
	if errors.Is(err, httpapi.ErrNoRoute) {
		return nil, connect.NewError(connect.CodeUnimplemented, err)
	}
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(answer), nil
}

// leader implements httpapi.Queue. Its errors are those of an RPC.
type leader struct{ *Server }

func (l leader) Read(ctx context.Context, read func(*fsm.Machine)) error {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	if err := l.config.Node.ReadBarrier(ctx); err != nil {
		return l.failed(err)
	}
	l.config.Node.View(read)
	return nil
}
