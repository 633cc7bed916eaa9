package rpc

import (
	"context"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/wire"
)

type abortFuncKey struct{}

// withAbortFunc puts a function into the request's context with which a handler can interrupt its own blocked
// reads and writes. The RPC library has no way to do that.
func withAbortFunc(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		controller := http.NewResponseController(w)
		abort := func() {
			expiredDeadline := time.Unix(1, 0)
			_ = controller.SetReadDeadline(expiredDeadline)
			_ = controller.SetWriteDeadline(expiredDeadline)
		}
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), abortFuncKey{}, abort)))
	})
}

// Deliver serves the stream between the leader and an edge (a proxy node). The leader assigns attempts of
// async calls in DeliverDown messages, and the edge reports their results in DeliverUp messages.
func (s *Server) Deliver(ctx context.Context, stream *connect.BidiStream[wire.DeliverUp, wire.DeliverDown]) error {
	abort, ok := ctx.Value(abortFuncKey{}).(func())
	if !ok {
		abort = func() {}
	}
	if err := s.config.Dispatcher.Deliver(ctx, stream.Receive, stream.Send, abort); err != nil {
		return connect.NewError(connect.CodeAborted, err)
	}
	return nil
}

// Pull streams this node's copy of the function table, which lists the functions and their replicas. The
// request's Since describes the requester's copy, so that records which it already has may be omitted.
func (s *Server) Pull(
	_ context.Context, r *connect.Request[wire.PullRequest], stream *connect.ServerStream[wire.PullResponse],
) error {
	pages, err := s.config.Table.Pages(r.Msg.GetSince())
	if err != nil {
		return connect.NewError(connect.CodeUnavailable, err)
	}
	for page := range pages {
		// Only the first page has a digest, which summarizes the table and names its sender.
		if d := page.GetDigest(); d != nil {
			d.Sender = s.config.Name
		}
		if err := stream.Send(page); err != nil {
			return err
		}
	}
	return nil
}
