package asyncapi

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// serveCancelCall serves DELETE /async-calls/{id}. Any caller who may read the call may cancel it.
func (a Routes) serveCancelCall(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
	id, err := callid.ParseElementID(info.Name)
	if err != nil {
		httpapi.Refuse(w, validate.NotFound())
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), httpapi.QueueTimeout)
	defer cancel()
	response, err := a.Queue.GetCall(ctx, &wire.GetCallRequest{Id: id[:]})
	if err != nil {
		a.writeReadErrorOrAbort(w, r, id, err)
		return
	}
	if response.GetCall() == nil {
		httpapi.Refuse(w, validate.NotFound())
		return
	}
	if !a.checkCallAccess(w, r, info, access.ManageCall, response.GetCall()) {
		return
	}
	result, err := a.Queue.Do(ctx, &wire.Op{Op: &wire.Op_Cancel{Cancel: &wire.Cancel{Id: id[:]}}})
	if err != nil {
		a.Log.Warn("call not cancelled", "call", id.String(), "err", err)
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE, "The queue did not confirm the cancellation. It is "+
			"safe to retry, and GET /async-calls/"+id.String()+" shows the call's state."))
		return
	}
	switch code := result.GetCode(); code {
	case wire.Code_CODE_OK:
		w.WriteHeader(http.StatusNoContent)
	case wire.Code_CODE_NOT_FOUND:
		httpapi.Refuse(w, validate.NotFound())
	case wire.Code_CODE_CONFLICT:
		problem.Write(w,
			problem.FromCode(code, "The call is running, waiting for its callback, or finished. A call can be cancelled only "+
				"before its first attempt or between attempts."))
	default:
		a.Log.Error("queue rejected a cancellation as invalid",
			"call", id.String(), "code", code.String(), "detail", result.GetDetail())
		problem.Write(w,
			problem.FromCode(wire.Code_CODE_INTERNAL,
				"The call was not cancelled because of an internal error. Check the edge's log."))
	}
}

// writeReadErrorOrAbort responds with 503 after reading a call from the queue has failed. If the caller has
// gone, it writes nothing and panics with http.ErrAbortHandler.
func (a Routes) writeReadErrorOrAbort(w http.ResponseWriter, r *http.Request, id callid.ID, err error) {
	if r.Context().Err() != nil {
		panic(http.ErrAbortHandler) // the caller has gone
	}
	a.Log.Warn("reading an async call failed", "call", id.String(), "err", err)
	problem.Write(w, httpapi.QueueProblems{}.For(err))
}

// serveCallResult serves GET /async-calls/{id}/result with the function's stored response.
func (a Routes) serveCallResult(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
	id, err := callid.ParseElementID(info.Name)
	if err != nil {
		httpapi.Refuse(w, validate.NotFound())
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), httpapi.QueueTimeout)
	defer cancel()
	response, err := a.Queue.GetResult(ctx, &wire.GetResultRequest{Id: id[:]})
	if errors.Is(err, queueclient.ErrContentLost) {
		problem.Write(w, problem.FromCode(wire.Code_CODE_INTERNAL,
			"The stored response is lost, because it was damaged on the queue's disks."))
		return
	}
	if err != nil {
		a.writeReadErrorOrAbort(w, r, id, err)
		return
	}
	call := response.GetCall()
	if call == nil {
		httpapi.Refuse(w, validate.NotFound())
		return
	}
	if !a.checkCallAccess(w, r, info, access.ReadResult, call) {
		return
	}
	switch {
	case call.GetFinishedUnixMs() == 0:
		problem.Write(w, problem.FromCode(wire.Code_CODE_CONFLICT, "The call has not finished: its state is "+
			callview.States[call.GetState()]+". Use GET /async-calls/"+id.String()+"?wait=60s to wait for it."))
	// The Answer field holds the function's response as an encoded wire.StoredAnswer.
	case len(response.GetAnswer()) == 0:
		writeNoResult(w, "No response is stored for this call: it was sent without SlimFaas-Keep-Result, the result has "+
			"expired, or the function never responded.")
	default:
		var storedResponse wire.StoredAnswer
		if err := proto.Unmarshal(response.GetAnswer(), &storedResponse); err != nil {
			a.Log.Error("stored response cannot be decoded", "call", id.String(), "err", err)
			problem.Write(w,
				problem.FromCode(wire.Code_CODE_INTERNAL, "The stored response cannot be read. Check the edge's log."))
			return
		}
		writeStoredResponse(w, r, &storedResponse, info.OnInternalPort)
	}
}

func writeNoResult(w http.ResponseWriter, detail string) {
	httpapi.Refuse(w, validate.Refusal{
		Status: http.StatusNotFound,
		Type:   "no-result",
		Title:  "No result stored",
		Detail: detail,
	})
}

// writeStoredResponse replays the function's stored response. On the internal port it adds a sandboxing
// Content-Security-Policy. Without it, a script in an HTML response would run in the dashboard's origin, and
// could use the operator routes.
func writeStoredResponse(
	w http.ResponseWriter, r *http.Request, storedResponse *wire.StoredAnswer, onInternalPort bool,
) {
	if omissionReason := storedResponse.GetOmitted(); omissionReason != "" {
		writeNoResult(w, "The function responded with status "+strconv.Itoa(int(storedResponse.GetStatus()))+", but "+
			"the response body was not stored: "+omissionReason+".")
		return
	}
	h := w.Header()
	for _, field := range storedResponse.GetHeaders() {
		h[http.CanonicalHeaderKey(field.GetName())] = field.GetValues()
	}
	if onInternalPort {
		h.Add("Content-Security-Policy", httpapi.SandboxPolicy)
	}
	status := int(storedResponse.GetStatus())
	if status < http.StatusOK || status > 999 {
		status = http.StatusOK // not a valid final status
	}
	if _, hasContentType := h["Content-Type"]; !hasContentType {
		h["Content-Type"] = nil // disable content sniffing in net/http
	}
	body := unpackForReader(storedResponse.GetBody(), h, r)
	w.WriteHeader(status)
	if status == http.StatusNoContent || status == http.StatusNotModified {
		return
	}
	if _, err := io.Copy(w, body); err != nil && !errors.Is(err, http.ErrBodyNotAllowed) {
		panic(http.ErrAbortHandler) // the caller is gone, or must not take a damaged gzip stream for the whole body
	}
}

// unpackForReader returns the body of a stored response. If that is compressed with gzip, which r does not accept, it
// returns the content instead, and adapts the response's header h.
func unpackForReader(body []byte, h http.Header, r *http.Request) io.Reader {
	isGzip := strings.EqualFold(strings.Join(h["Content-Encoding"], ","), "gzip")
	if !isGzip || h["Content-Range"] != nil { // a range of a gzip stream cannot be unpacked
		return bytes.NewReader(body)
	}
	if !header.ContainsToken(h["Vary"], "Accept-Encoding") {
		h.Add("Vary", "Accept-Encoding")
	}
	if storedrequest.AcceptsGzip(r.Header["Accept-Encoding"]) {
		return bytes.NewReader(body)
	}
	content, err := gzip.NewReader(bytes.NewReader(body))
	if err != nil { // such as the empty body of a response to HEAD
		return bytes.NewReader(body)
	}
	for _, name := range []string{"Content-Encoding", "Content-Digest", "Repr-Digest", "Content-Md5"} {
		delete(h, name)
	}
	if etag := h.Get("Etag"); strings.HasPrefix(etag, `"`) {
		h.Set("Etag", "W/"+etag)
	}
	return content
}
