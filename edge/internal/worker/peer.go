package worker

import (
	"context"
	"crypto/subtle"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/worker/protocol"
	"github.com/slimfaas/slimfaas/shared/problem"
)

// An edge asks another edge for /ID of a worker, with the method, header fields and body of the call. Callers and
// workers cannot set the fields below, because their names are reserved.
const (
	headerToken   = "Slimfaas-Edge-Token"
	headerAsked   = "Slimfaas-Asked"   // the call's host and target, escaped, because any bytes may be in a target
	headerStreams = "Slimfaas-Streams" // the body follows an informational answer, which says that the call is taken
	headerOutcome = "Slimfaas-Outcome" // absent: the worker has seen nothing of the call

	outcomeAnswered = "answered"
	outcomeGone     = "gone"
	outcomeInvalid  = "invalid"
	outcomeFailed   = "failed"
)

// PeerHandler takes the calls of other edges to the workers of this edge. Those edges have judged the callers.
func (h *Hub) PeerHandler(token string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		_ = control.EnableFullDuplex() // fails only for a wrapped writer
		if subtle.ConstantTimeCompare([]byte(r.Header.Get(headerToken)), []byte(token)) != 1 {
			refusePeer(w, http.StatusUnauthorized, "This port is for edges. Call functions at the public port.")
			return
		}
		call, err := headOf(r)
		c := h.find(strings.TrimPrefix(r.URL.Path, "/"))
		if err != nil || c == nil {
			refusePeer(w, http.StatusMisdirectedRequest, "The worker is not at this edge.")
			return
		}
		x := c.newCall()
		defer x.finish(true)
		defer context.AfterFunc(r.Context(), func() { _ = x.Close() })()
		if _, err := x.Send(call); err != nil {
			refusePeer(w, http.StatusMisdirectedRequest, "The worker takes no calls.")
			return
		}
		if call.Body == nil && call.Length != 0 {
			w.WriteHeader(http.StatusProcessing)
			defer upload(x, r, control)()
		}
		relay(w, control, x)
	})
}

func refusePeer(w http.ResponseWriter, status int, detail string) {
	w.Header().Set("Connection", "close")
	problem.Write(w, problem.Problem{Status: status, Detail: detail})
}

// headOf reads the call of another edge, with a body that has come together with the head.
//
//nolint:wrapcheck // nobody reads the error: the other edge has gone, or is none
func headOf(r *http.Request) (h upstream.Head, err error) {
	asked, err := url.QueryUnescape(r.Header.Get(headerAsked))
	h = upstream.Head{Method: r.Method, Length: r.ContentLength, Fields: func(yield func(name, value string)) {
		for name, values := range r.Header {
			for _, value := range values {
				if name != "Content-Length" {
					yield(name, value)
				}
			}
		}
	}}
	h.Host, h.Target, _ = strings.Cut(asked, " ")
	if err == nil && h.Length > 0 && r.Header.Get(headerStreams) == "" {
		h.Body = make([]byte, min(h.Length, protocol.LeastMessage))
		_, err = io.ReadFull(r.Body, h.Body)
	}
	return h, err
}

// upload passes the body on. The returned function ends that, because a handler must not leave a reader behind.
func upload(x *call, r *http.Request, control *http.ResponseController) (end func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		if readErr, _ := x.SendBody(r.Body, r.ContentLength); readErr != nil {
			_ = x.Close()
		}
	}()
	return func() {
		if x.whole.Load() {
			<-done
			return
		}
		// The answer has come before the whole body. The other edge closes the connection when it has the answer.
		_ = x.Close()
		_ = control.Flush()
		_ = control.SetReadDeadline(time.Now().Add(linger))
		<-done
	}
}

// relay passes the worker's answer on, as its bytes come.
func relay(w http.ResponseWriter, control *http.ResponseController, x *call) {
	answer, err := x.Answer(nil) //nolint:bodyclose // the end of the call frees the body
	if err != nil {
		outcome := outcomeFailed
		if errors.Is(err, errGone) {
			outcome = outcomeGone
		} else if errors.Is(err, upstream.ErrHeader) {
			outcome = outcomeInvalid
		}
		w.Header().Set(headerOutcome, outcome)
		refusePeer(w, http.StatusBadGateway, err.Error())
		return
	}
	w.Header()["Content-Type"], w.Header()["Date"] = nil, nil // or net/http adds them
	maps.Copy(w.Header(), answer.Header)
	w.Header().Set(headerOutcome, outcomeAnswered)
	w.WriteHeader(answer.StatusCode)
	buffer := pieces.Get().(*[piece]byte)
	defer pieces.Put(buffer)
	for left := answer.ContentLength; left != 0 && answer.Body != http.NoBody; {
		if waiting, ended := x.body.unread(); waiting == 0 && ended == nil {
			_ = control.Flush() // the next write fails, too
		}
		n, err := answer.Body.Read(buffer[:])
		if errors.Is(err, io.EOF) {
			break
		}
		if _, failed := w.Write(buffer[:n]); err != nil || failed != nil {
			_ = control.Flush()
			panic(http.ErrAbortHandler) // the other edge has to see that the answer broke off
		}
		left -= int64(n)
	}
	x.Done(answer)
}
