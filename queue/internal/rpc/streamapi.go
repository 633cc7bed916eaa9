package rpc

import (
	"context"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// ServeStreams serves a request that reads or administers streams. Package streamapi has the routes.
func (s *Server) ServeStreams(
	ctx context.Context, r *connect.Request[wire.StreamRequest],
) (*connect.Response[wire.StreamResponse], error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	response, err := s.streamAPI.Serve(ctx, r.Msg)
	if err != nil {
		return nil, s.toRPCError(err)
	}
	return connect.NewResponse(response), nil
}

// addPublish adds the command that appends a message to a stream, or refuses the message.
func (su *submission) addPublish(ctx context.Context, m *wire.PublishMessage, opIndex int) error {
	command, refusal, err := su.messages.Prepare(ctx, su.server.streamAPI, m)
	switch {
	case err != nil:
		return err
	case refusal != nil:
		su.results[opIndex] = refusal
	default:
		su.addCommand(command, commandOrigin{firstOp: opIndex, opCount: 1, isPublish: true})
	}
	return nil
}
