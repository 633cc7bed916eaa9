package statusapi

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/dashboard/assets"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
)

// errFirstMessageSent ends the stream for a request with ?once.
var errFirstMessageSent = errors.New("only one message was requested")

// Feed produces the dashboard's updates. *dashboard.Feed implements it.
type Feed interface {
	// Subscribe calls write with each encoded server-sent event, until ctx is done or write fails.
	Subscribe(ctx context.Context, write func([]byte) error) error
}

// Server is the part of *httpserver.Server that a Dashboard uses.
type Server interface {
	// Addr returns the address on which the server listens.
	Addr() net.Addr
}

// Dashboard serves the dashboard's static files and its stream of updates.
type Dashboard struct {
	Feed   Feed
	Server Server // of the internal port, which serves the dashboard
}

// register adds the event stream at /live and the static files at /front. The dashboard itself is
// then served at / on the internal port.
func (d *Dashboard) register(a *httpapi.API) {
	a.Handle(route.DashboardStream, d.serveStream)
	a.Handle(route.DashboardFile, func(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
		if !assets.Serve(w, r, strings.TrimPrefix(info.Subpath, "/")) {
			httpapi.Refuse(w, validate.NotFound())
		}
	})
}

func (d *Dashboard) serveStream(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
	info.ResponseStream = counters.NewStandingStream()
	h := w.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no") // disable buffering in nginx
	sendOnlyOne := r.URL.Query().Has("once")
	controller := http.NewResponseController(w)
	_ = d.Feed.Subscribe(r.Context(), func(message []byte) error { // returns on disconnect or shutdown
		if err := controller.SetWriteDeadline(time.Now().Add(httpapi.StreamWriteTimeout)); err != nil &&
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
