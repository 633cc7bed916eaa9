package httpapi

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"time"

	assets "github.com/slimfaas/slimfaas/edge/internal/dashboard/assets"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	validate "github.com/slimfaas/slimfaas/edge/internal/route/validate"
)

// viewerPatience is how long a write may stall before the viewer, such as a sleeping laptop, is
// dropped.
const viewerPatience = 20 * time.Second

// errOnce ends a stream of which only the first message was asked for.
var errOnce = errors.New("one message was asked for")

// Front is the live page of the edge.
type Front struct {
	// Follow calls write with each message, until ctx ends or write fails.
	Follow func(ctx context.Context, write func([]byte) error) error
	// Internal is the address of the internal listener, where the page is.
	Internal func() net.Addr
}

// HandleFront answers `GET /live`, and the files of the live page. `GET /` shows the page on the
// internal listener.
func (a *API) HandleFront(f Front) {
	a.front = &f
	a.Handle(route.Live, f.live)
	a.Handle(route.Front, func(w http.ResponseWriter, r *http.Request, in *Request) {
		if !in.Inside || !assets.Serve(w, r, strings.TrimPrefix(in.Rest, "/")) {
			Refuse(w, validate.NotFound())
		}
	})
}

func (f *Front) live(w http.ResponseWriter, r *http.Request, _ *Request) {
	h := w.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no") // nginx would wait for more
	once := r.URL.Query().Has("once")
	control := http.NewResponseController(w)
	_ = f.Follow(r.Context(), func(message []byte) error { // ends when the viewer or the edge leaves
		if err := control.SetWriteDeadline(time.Now().Add(viewerPatience)); err != nil && !errors.Is(err, http.ErrNotSupported) {
			return err
		}
		if _, err := w.Write(message); err != nil {
			return err
		}
		if once {
			return errOnce
		}
		return control.Flush()
	})
	_ = control.SetWriteDeadline(time.Time{}) // the connection may have another request
}
