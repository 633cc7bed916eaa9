package httpapi

import (
	"context"
	"errors"
	"net/http"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/callid"
	"github.com/slimfaas/slimfaas/shared/callview"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// serveCancelCall serves DELETE /async-calls/{id}. Any caller who may read the call may cancel it.
func (a *API) serveCancelCall(o Async, w http.ResponseWriter, r *http.Request, in *Request) {
	id, err := callid.Parse(in.Name)
	if err != nil {
		Refuse(w, validate.NotFound())
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), queueTimeout)
	defer cancel()
	response, err := o.GetCall(ctx, &wire.GetCallRequest{Id: id[:]})
	if err != nil {
		o.writeReadError(w, r, id, err)
		return
	}
	if response.GetCall() == nil {
		Refuse(w, validate.NotFound())
		return
	}
	if !a.checkCallAccess(w, in, response.GetCall().GetFunction()) {
		return
	}
	result, err := o.Do(ctx, &wire.Op{Op: &wire.Op_Cancel{Cancel: &wire.Cancel{Id: id[:]}}})
	if err != nil {
		o.Log.Warn("call not cancelled", "call", id.String(), "err", err)
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE, "The queue did not confirm. GET /async-calls/"+
			id.String()+" tells whether the call is cancelled; asking again does no harm."))
		return
	}
	switch code := result.GetCode(); code {
	case wire.Code_CODE_OK:
		w.WriteHeader(http.StatusNoContent)
	case wire.Code_CODE_NOT_FOUND:
		Refuse(w, validate.NotFound())
	case wire.Code_CODE_CONFLICT:
		problem.Write(w,
			problem.FromCode(code, "The call runs at this moment, awaits its callback, or has ended. "+
				"It can be cancelled before its first try and between two."))
	default:
		o.Log.Error("queue rejected a cancellation as invalid",
			"call", id.String(), "code", code.String(), "detail", result.GetDetail())
		problem.Write(w,
			problem.FromCode(wire.Code_CODE_INTERNAL, "The call was not cancelled; the reason is in the log of this edge."))
	}
}

// writeReadError responds with 503 after reading a call from the queue has failed.
func (a Async) writeReadError(w http.ResponseWriter, r *http.Request, id callid.ID, err error) {
	if r.Context().Err() != nil {
		panic(http.ErrAbortHandler) // the caller has gone
	}
	a.Log.Warn("reading a call", "call", id.String(), "err", err)
	problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE, "The queue did not answer. Ask again."))
}

// serveCallResult serves GET /async-calls/{id}/result with the function's stored response.
func (a *API) serveCallResult(o Async, w http.ResponseWriter, r *http.Request, in *Request) {
	id, err := callid.Parse(in.Name)
	if err != nil {
		Refuse(w, validate.NotFound())
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), queueTimeout)
	defer cancel()
	response, err := o.GetResult(ctx, &wire.GetResultRequest{Id: id[:]})
	if err != nil {
		o.writeReadError(w, r, id, err)
		return
	}
	c := response.GetCall()
	if c == nil {
		Refuse(w, validate.NotFound())
		return
	}
	if !a.checkCallAccess(w, in, c.GetFunction()) {
		return
	}
	switch {
	case c.GetFinishedUnixMs() == 0:
		problem.Write(w, problem.FromCode(wire.Code_CODE_CONFLICT, "The call has not ended yet: it is "+
			callview.States[c.GetState()]+". GET /async-calls/"+id.String()+"?wait=60s answers when it has."))
	case len(response.GetAnswer()) == 0:
		refuseNoResult(w, "Nothing is kept of what the function answered: the call was sent without SlimFaas-Keep-Result, "+
			"the time it asked for is over, or the function never answered.")
	default:
		var stored wire.StoredAnswer
		if err := proto.Unmarshal(response.GetAnswer(), &stored); err != nil {
			o.Log.Error("stored response cannot be decoded", "call", id.String(), "err", err)
			problem.Write(w,
				problem.FromCode(wire.Code_CODE_INTERNAL, "The kept answer cannot be read; the reason is in the log of this edge."))
			return
		}
		writeStoredResponse(w, &stored, in.OnInternalListener)
	}
}

func refuseNoResult(w http.ResponseWriter, detail string) {
	Refuse(w, validate.Refusal{Status: http.StatusNotFound, Type: "no-result", Title: "No result is kept", Detail: detail})
}

// writeStoredResponse replays the function's response. On the internal listener it is sandboxed, because
// pages of that listener's origin have operator permissions.
func writeStoredResponse(w http.ResponseWriter, stored *wire.StoredAnswer, onInternalListener bool) {
	if why := stored.GetOmitted(); why != "" {
		refuseNoResult(w, "The function answered "+strconv.Itoa(int(stored.GetStatus()))+
			", and the body of that answer was not kept: "+why+".")
		return
	}
	h := w.Header()
	for _, header := range stored.GetHeaders() {
		h[http.CanonicalHeaderKey(header.GetName())] = header.GetValues()
	}
	if onInternalListener {
		h.Add("Content-Security-Policy", sandboxPolicy)
	}
	status := int(stored.GetStatus())
	if status < http.StatusOK || status > 999 {
		status = http.StatusOK // not a valid final status
	}
	if _, typed := h["Content-Type"]; !typed {
		h["Content-Type"] = nil // disable content sniffing in net/http
	}
	w.WriteHeader(status)
	if status != http.StatusNoContent && status != http.StatusNotModified {
		_, err := w.Write(stored.GetBody())
		if err != nil && !errors.Is(err, http.ErrBodyNotAllowed) {
			return // the caller is gone
		}
	}
}
