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
	"github.com/slimfaas/slimfaas/shared/api/problem"
)

// An edge relays a call to another edge as a request for /{worker ID}, with the method, header and body of
// the call. Callers and workers cannot set the header fields below, because their names are reserved. The
// strings are part of the protocol between edges, and must not change.
const (
	headerToken        = "Slimfaas-Edge-Token" // the edges' shared secret
	headerTarget       = "Slimfaas-Asked"      // the call's host and target; escaped, as a target may hold any bytes
	headerStreamedBody = "Slimfaas-Streams"    // the body is sent only after a 102 response has accepted the call
	headerOutcome      = "Slimfaas-Outcome"    // one of the outcomes below; absent if the call never reached the worker

	outcomeResponded       = "answered" // the response is the worker's own
	outcomeDisconnected    = "gone"     // the worker's connection ended before it responded
	outcomeInvalidResponse = "invalid"  // the worker's response was not valid HTTP
	outcomeWorkerCanceled  = "failed"   // the worker canceled the call, or the call failed in another way
)

// PeerHandler returns the handler for calls that other edges relay to this edge's workers. Those edges have
// already authorized the callers, and authenticate themselves with token.
func (h *Hub) PeerHandler(token string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		controller := http.NewResponseController(w)
		_ = controller.EnableFullDuplex() // fails only for a wrapped writer
		if subtle.ConstantTimeCompare([]byte(r.Header.Get(headerToken)), []byte(token)) != 1 {
			rejectPeerRequest(w, http.StatusUnauthorized,
				"This port is for traffic between edges. Call functions on the public port.")
			return
		}
		_ = controller.SetReadDeadline(time.Time{}) // the other edge applies the function's limits to its caller
		requestHeader, err := parsePeerRequest(r)
		c := h.connByID(strings.TrimPrefix(r.URL.Path, "/"))
		if err != nil || c == nil {
			rejectPeerRequest(w, http.StatusMisdirectedRequest, "The worker is not connected to this edge.")
			return
		}
		ca := c.newCall()
		defer ca.endExchange(true) // true tells a worker that is still handling the call to cancel it
		defer context.AfterFunc(r.Context(), func() { _ = ca.Close() })()
		if _, err := ca.Send(requestHeader); err != nil {
			rejectPeerRequest(w, http.StatusMisdirectedRequest, "The worker is not accepting calls.")
			return
		}
		var uploadDone chan struct{} // nil unless the body is streamed
		if requestHeader.Body == nil && requestHeader.ContentLength != 0 {
			w.WriteHeader(http.StatusProcessing)
			uploadDone = make(chan struct{})
			defer startUpload(ca, r, controller, uploadDone)()
		}
		resp := relayResponse(w, controller, ca) //nolint:bodyclose // the end of the call frees the body
		if resp == nil {
			return
		}
		// A pause of the caller counts as a stall. The other edge cannot limit it, as it has not seen the response end.
		isExcused := func() bool { return false }
		if uploadDone != nil && upstream.UploadOutlivesResponse(resp) &&
			!upstream.AwaitUpload(uploadDone, ca, &ca.uploadedBytes, isExcused) {
			_ = controller.SetWriteDeadline(time.Unix(1, 0)) // keeps what is buffered from completing the response
			panic(http.ErrAbortHandler)
		}
		ca.Release(resp)
	})
}

func rejectPeerRequest(w http.ResponseWriter, status int, detail string) {
	w.Header().Set("Connection", "close")
	problem.Write(w, problem.Problem{Status: status, Detail: detail})
}

// parsePeerRequest extracts the relayed call from r. It also reads the body, unless the other edge streams
// it.
func parsePeerRequest(r *http.Request) (h upstream.RequestHeader, err error) {
	target, err := url.QueryUnescape(r.Header.Get(headerTarget))
	h = upstream.RequestHeader{
		Method:        r.Method,
		ContentLength: r.ContentLength,
		YieldFields: func(yield func(name, value string)) {
			for name, values := range r.Header {
				for _, value := range values {
					if name != "Content-Length" {
						yield(name, value)
					}
				}
			}
		},
	}
	h.Host, h.Target, _ = strings.Cut(target, " ")
	if err == nil && h.ContentLength > 0 && r.Header.Get(headerStreamedBody) == "" {
		h.Body = make([]byte, min(h.ContentLength, protocol.DefaultMaxMessageSize))
		_, err = io.ReadFull(r.Body, h.Body)
	}
	return h, err
}

// startUpload copies the request body to the worker in the background, and then closes done. The handler must call
// stop before it returns, because net/http forbids reading the body after that.
func startUpload(ca *call, r *http.Request, controller *http.ResponseController, done chan struct{}) (stop func()) {
	go func() {
		defer close(done)
		if readErr, _ := ca.SendBody(r.Body, r.ContentLength); readErr != nil {
			_ = ca.Close()
		}
	}()
	return func() {
		if ca.requestComplete.Load() {
			<-done
			return
		}
		// The response came before the end of the request body. The other edge closes the connection once it
		// has the response.
		_ = ca.Close()
		_ = controller.Flush()
		_ = controller.SetReadDeadline(time.Now().Add(closeLingerTimeout))
		<-done
	}
}

// relayResponse streams the worker's response to the other edge. It returns nil if there was no response.
func relayResponse(w http.ResponseWriter, controller *http.ResponseController, ca *call) *http.Response {
	resp, err := ca.ReadResponse(nil)
	if err != nil {
		outcome := outcomeWorkerCanceled
		if errors.Is(err, errDisconnected) {
			outcome = outcomeDisconnected
		} else if errors.Is(err, upstream.ErrInvalidResponse) {
			outcome = outcomeInvalidResponse
		}
		w.Header().Set(headerOutcome, outcome)
		rejectPeerRequest(w, http.StatusBadGateway, err.Error())
		return nil
	}
	w.Header()["Content-Type"], w.Header()["Date"] = nil, nil // nil values stop net/http from adding these headers
	maps.Copy(w.Header(), resp.Header)
	w.Header().Set(headerOutcome, outcomeResponded)
	w.WriteHeader(resp.StatusCode)
	buffer := chunkPool.Get().(*[chunkSize]byte)
	defer chunkPool.Put(buffer)
	for remainingBytes := resp.ContentLength; remainingBytes != 0 && resp.Body != http.NoBody; {
		if unreadBytes, endErr := ca.responseSpool.unreadBytes(); unreadBytes == 0 && endErr == nil {
			_ = controller.Flush() // on failure, the next write fails too
		}
		n, err := resp.Body.Read(buffer[:])
		if errors.Is(err, io.EOF) {
			break
		}
		if _, writeErr := w.Write(buffer[:n]); err != nil || writeErr != nil {
			_ = controller.Flush()
			panic(http.ErrAbortHandler) // the other edge must see that the response was truncated
		}
		remainingBytes -= int64(n)
	}
	return resp
}
