package rpc

import (
	"context"
	"errors"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/deliverconn"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

// edgeSilenceTimeout ends the delivery stream of an edge that sends nothing, not even its hello. The stream of an edge
// that has a session ends sooner, with that session.
const edgeSilenceTimeout = 20 * time.Second

// serveDeliveryStream serves the stream between the leader and an edge. The leader assigns attempts of async calls in
// DeliverDown messages, and the edge reports their results in DeliverUp messages.
func (s *Server) serveDeliveryStream(w http.ResponseWriter, r *http.Request) {
	if err := (roleInterceptor{}).authorize(r.Context(), wireconnect.QueueServiceDeliverProcedure); err != nil {
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}
	conn, err := deliverconn.Accept(w, r, edgeSilenceTimeout)
	if err == nil {
		defer func() { _ = conn.Close() }()
		defer context.AfterFunc(r.Context(), edgeConn{conn}.Abort)()
		err = s.config.Dispatcher.Deliver(r.Context(), edgeConn{conn})
	}
	if err != nil {
		s.config.Log.Debug("delivery stream failed", "edge", r.RemoteAddr, "err", err)
	}
}

// edgeConn implements dispatch.EdgeConn.
type edgeConn struct{ *deliverconn.Conn }

func (c edgeConn) Send(m *wire.DeliverDown) error { return c.Conn.Send(m) }

func (c edgeConn) Receive() (*wire.DeliverUp, error) {
	m := &wire.DeliverUp{}
	return m, c.Conn.Receive(m)
}

func (c edgeConn) Abort() { _ = c.Close() }

// Deliver is serveDeliveryStream for edges of the previous release, and for those whose upgrade was refused.
func (s *Server) Deliver(ctx context.Context, stream *connect.BidiStream[wire.DeliverUp, wire.DeliverDown]) error {
	controller, ok := ctx.Value(controllerKey{}).(*http.ResponseController)
	if !ok {
		return connect.NewError(connect.CodeInternal, errors.New("the stream was not opened through Server.Handler"))
	}
	if err := s.config.Dispatcher.Deliver(ctx, connectEdgeConn{stream, controller}); err != nil {
		return connect.NewError(connect.CodeAborted, err)
	}
	return nil
}

type controllerKey struct{}

// withResponseController puts the request's http.ResponseController into its context, for Deliver.
func withResponseController(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), controllerKey{}, http.NewResponseController(w))))
	})
}

// connectEdgeConn implements dispatch.EdgeConn for Deliver. It sends each message at once.
type connectEdgeConn struct {
	*connect.BidiStream[wire.DeliverUp, wire.DeliverDown]
	controller *http.ResponseController
}

func (connectEdgeConn) HasBufferedInput() bool { return false }

func (connectEdgeConn) Flush() error { return nil }

// Abort interrupts blocked reads and writes, which the RPC library has no way to do.
func (c connectEdgeConn) Abort() {
	expiredDeadline := time.Unix(1, 0)
	_ = c.controller.SetReadDeadline(expiredDeadline)
	_ = c.controller.SetWriteDeadline(expiredDeadline)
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
