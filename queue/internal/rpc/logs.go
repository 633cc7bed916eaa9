package rpc

import (
	"context"
	"errors"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

var _ wireconnect.LogServiceHandler = (*Server)(nil)

// Read is the RPC that streams the log output of a replica or a job run. This node fetches it from the leading scaler.
// Any queue node can serve it, because nothing is stored.
func (s *Server) Read(
	ctx context.Context, r *connect.Request[wire.ReadLogRequest], stream *connect.ServerStream[wire.ReadLogResponse],
) error {
	err := s.config.ReadLog(ctx, r.Msg, stream.Send)
	if rpcErr, ok := errors.AsType[*connect.Error](err); ok {
		// Rebuild the error, to drop the metadata of the scaler's response.
		return connect.NewError(rpcErr.Code(), errors.New(rpcErr.Message()))
	}
	return err
}
