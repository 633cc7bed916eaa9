package httpapi

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/dashboard/assets"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
)

// streamWriteTimeout is how long a write to a streaming response may block before the client, such as a
// sleeping laptop, is dropped.
const streamWriteTimeout = 20 * time.Second

// errFirstMessageSent ends the stream for a request with ?once.
var errFirstMessageSent = errors.New("only one message was requested")

// DashboardRoutes serves the dashboard's static files and its stream of updates.
type DashboardRoutes struct {
	// StreamEvents calls write with each encoded server-sent event, until ctx is done or write fails.
	StreamEvents func(ctx context.Context, write func([]byte) error) error
	// InternalAddr returns the address of the internal listener, which serves the dashboard.
	InternalAddr func() net.Addr
}

// HandleDashboard registers the event stream at /live and the static files at /front. The dashboard itself is
// then served at / on the internal listener.
func (a *API) HandleDashboard(routes DashboardRoutes) {
	a.dashboard = &routes
	a.Handle(route.DashboardStream, routes.serveStream)
	a.Handle(route.DashboardFile, func(w http.ResponseWriter, r *http.Request, info *RequestInfo) {
		if !assets.Serve(w, r, strings.TrimPrefix(info.Subpath, "/")) {
			Refuse(w, validate.NotFound())
		}
	})
}

func (d *DashboardRoutes) serveStream(w http.ResponseWriter, r *http.Request, _ *RequestInfo) {
	h := w.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no") // disable buffering in nginx
	sendOnlyOne := r.URL.Query().Has("once")
	controller := http.NewResponseController(w)
	_ = d.StreamEvents(r.Context(), func(message []byte) error { // returns on disconnect or shutdown
		if err := controller.SetWriteDeadline(time.Now().Add(streamWriteTimeout)); err != nil &&
			!errors.Is(err, http.ErrNotSupported) {
			return err
		}
		if _, err := w.Write(message); err != nil {
			return err
		}
		if sendOnlyOne {
			return errFirstMessageSent
		}
		return controller.Flush()
	})
	_ = controller.SetWriteDeadline(time.Time{}) // the connection may be reused
}
