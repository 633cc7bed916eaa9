package httpserver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/socket"
)

// listenSimulated is Listen on the in-memory network of a test.
func (s *Server) listenSimulated(ctx context.Context, addr string) error {
	l, err := socket.Listen(ctx, addr)
	if err != nil {
		return fmt.Errorf("listening for %s on %s: %w", s.options.Name, addr, err)
	}
	s.simulatedListener = l
	s.listener = &drainingListener{} // has no socket, and only tells handle of the shutdown
	return nil
}

// runSimulated is Run on the in-memory network of a test. It uses net/http's server alone, because the fast path,
// the connection limits and the draining of the backlog need sockets.
func (s *Server) runSimulated(ctx context.Context, drainTimeout time.Duration) error {
	serveResult := make(chan error, 1)
	go func() {
		if s.options.TLS != nil {
			serveResult <- s.httpServer.ServeTLS(s.simulatedListener, "", "")
		} else {
			serveResult <- s.httpServer.Serve(s.simulatedListener)
		}
	}()
	select {
	case err := <-serveResult:
		return fmt.Errorf("serving %s: %w", s.options.Name, err)
	case <-ctx.Done():
	}
	s.listener.draining.Store(true)
	drainCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), drainTimeout)
	defer cancel()
	err := s.httpServer.Shutdown(drainCtx)
	<-serveResult //nolint:errcheck // always http.ErrServerClosed
	if errors.Is(err, context.DeadlineExceeded) {
		return s.abortDrain(drainTimeout)
	}
	return err
}
