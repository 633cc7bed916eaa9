package rpc

import (
	"context"
	"errors"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

var _ wireconnect.LogServiceHandler = (*Server)(nil)

// Read passes a log on from the leading scaler. This node needs no leader of the queue for it, and keeps nothing.
func (s *Server) Read(ctx context.Context, r *connect.Request[wire.ReadLogRequest], stream *connect.ServerStream[wire.ReadLogResponse]) error {
	err := s.config.ReadLog(ctx, r.Msg, stream.Send)
	var said *connect.Error
	if errors.As(err, &said) { // a new one, without what concerns the scaler's answer alone
		return connect.NewError(said.Code(), errors.New(said.Message()))
	}
	return err
}
