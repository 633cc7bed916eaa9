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

// Dashboard holds the dependencies of the dashboard's routes.
type Dashboard struct {
	// Follow calls write with each message, until ctx ends or write fails.
	Follow func(ctx context.Context, write func([]byte) error) error
	// InternalAddr returns the address of the internal listener, which serves the dashboard.
	InternalAddr func() net.Addr
}

// HandleDashboard registers the event stream at /live and the static files at /front. The dashboard itself is
// then served at / on the internal listener.
func (a *API) HandleDashboard(f Dashboard) {
	a.dashboard = &f
	a.Handle(route.Live, f.serveStream)
	a.Handle(route.DashboardFile, func(w http.ResponseWriter, r *http.Request, in *Request) {
		if !in.OnInternalListener || !assets.Serve(w, r, strings.TrimPrefix(in.Rest, "/")) {
			Refuse(w, validate.NotFound())
		}
	})
}

func (d *Dashboard) serveStream(w http.ResponseWriter, r *http.Request, _ *Request) {
	h := w.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no") // disable buffering in nginx
	once := r.URL.Query().Has("once")
	control := http.NewResponseController(w)
	_ = d.Follow(r.Context(), func(message []byte) error { // returns on disconnect or shutdown
		if err := control.SetWriteDeadline(time.Now().Add(streamWriteTimeout)); err != nil &&
			!errors.Is(err, http.ErrNotSupported) {
			return err
		}
		if _, err := w.Write(message); err != nil {
			return err
		}
		if once {
			return errFirstMessageSent
		}
		return control.Flush()
	})
	_ = control.SetWriteDeadline(time.Time{}) // the connection may be reused
}
