package httpapi

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/callid"
	"github.com/slimfaas/slimfaas/shared/callview"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// maxLongPollWait caps the ?wait= parameter of long-polling requests.
	maxLongPollWait = 60 * time.Second
	// queueTimeout is the timeout for requests to the queue, such as callbacks and reads. It does not apply
	// to submitting a call.
	queueTimeout = 5 * time.Second
	// headerOutcome tells the caller of a failed submission whether the call was enqueued: "none" means that
	// it was not, and "unknown" that it may have been. The error body has the same value, but a response to
	// HEAD has no body.
	headerOutcome = "Outcome"
)

// AsyncRoutes serves the routes for async calls, which are stored in the queue and delivered later. Its
// func-typed fields send requests to the queue.
type AsyncRoutes struct {
	// Enqueue enqueues a call and returns its ID once the call is durable. The error may be an EnqueueError.
	Enqueue func(
		ctx context.Context, function string, request *wire.StoredRequest, options message.CallOptions,
	) (id string, err error)
	// EnqueueStreamed is like Enqueue for a large body, which it streams to the queue. It may also return an
	// error from reading body.
	EnqueueStreamed func(
		ctx context.Context, function string, request *wire.StoredRequest, body *message.BodyStream,
		options message.CallOptions,
	) (id string, err error)
	// SubmitOp submits a state change, such as a cancellation, to the queue's leader.
	SubmitOp func(context.Context, *wire.Op) (*wire.OpResult, error)
	// GetCall reads the state of a call, and GetResult reads the function's stored response.
	GetCall   func(context.Context, *wire.GetCallRequest) (*wire.GetCallResponse, error)
	GetResult func(context.Context, *wire.GetResultRequest) (*wire.GetResultResponse, error)
	// LongPollSlots limits the number of requests that wait for a call to finish.
	LongPollSlots *quota.Pool
	// SubmissionBudget limits the number and memory of the calls that are being submitted at one time.
	// UploadBudget limits how many of them may have a streamed body.
	SubmissionBudget, UploadBudget *message.Budget
	// MaxBodyBytes is the largest request body that an async call may have.
	MaxBodyBytes int64
	// MaxKeylessDelay is the maximum SlimFaas-Delay for an external caller without an API key, if keys are
	// configured. Zero means the same limit as for other callers.
	MaxKeylessDelay    time.Duration
	Log                *slog.Logger
	warnings           *throttledLog
	api                *API
	maxInlineBodyBytes int64 // in bytes; larger bodies are streamed to the queue
}

// throttledLog logs at most one warning a second, with the number of suppressed ones. It is for errors that
// may occur thousands of times a second.
type throttledLog struct {
	lastLoggedAt    atomic.Int64 // unix nanoseconds
	suppressedCount atomic.Int64
}

func (l *throttledLog) warn(log *slog.Logger, text string, err error) {
	now, last := time.Now().UnixNano(), l.lastLoggedAt.Load()
	if now-last < int64(time.Second) || !l.lastLoggedAt.CompareAndSwap(last, now) {
		l.suppressedCount.Add(1)
		return
	}
	log.Warn(text, "err", err, "more", l.suppressedCount.Swap(0)) //nolint:sloglint // the callers' texts are constants
}

// EnqueueError is the error for a call whose acceptance the queue did not confirm.
type EnqueueError interface {
	error
	// ID returns the ID that was assigned to the call.
	ID() string
	// Code returns the class of the failure, such as a full or unavailable queue.
	Code() wire.Code
	// OutcomeUnknown reports whether the call was sent to the queue and may have been committed.
	OutcomeUnknown() bool
}

// HandleAsync registers /async-function, /async-function-callback and /async-calls/{id}.
func (a *API) HandleAsync(routes AsyncRoutes) {
	routes.warnings, routes.api, routes.maxInlineBodyBytes = &throttledLog{}, a, inlineBodyLimit(a.RequestLimits)
	a.bodyLimits[route.AsyncFunction] = message.Limit{Bytes: routes.MaxBodyBytes, Setting: "EDGE_MAX_ASYNC_BODY"}
	a.Handle(route.AsyncFunction, routes.serveSubmit)
	a.Handle(route.AsyncCallback, routes.serveCallback)
	a.Handle(route.AsyncCall, func(w http.ResponseWriter, r *http.Request, info *RequestInfo) {
		if r.Method == http.MethodDelete {
			a.serveCancelCall(routes, w, r, info)
			return
		}
		a.serveCallStatus(routes, w, r, info)
	})
	a.Handle(route.AsyncResult, func(w http.ResponseWriter, r *http.Request, info *RequestInfo) {
		a.serveCallResult(routes, w, r, info)
	})
}

// inlineBodyLimit returns the size in bytes of the largest body that fits into a single queue command,
// together with the largest allowed header and URI.
func inlineBodyLimit(limits validate.Limits) int64 {
	const overhead = 8 << 10 // header fields added by the edge, and the encoding
	return min(wire.MaxInlineBody, wire.MaxPayload-int64(limits.MaxHeaderBytes+limits.MaxURIBytes)-overhead)
}

// serveSubmit enqueues the request as an async call.
func (a AsyncRoutes) serveSubmit(w http.ResponseWriter, r *http.Request, info *RequestInfo) {
	options, err := message.ParseCallOptions(r.Header)
	if err != nil {
		writeBadRequest(w, err.Error())
		return
	}
	options.CallerKind = info.Caller.Kind()
	options.Caller = info.CallerID(r)
	options.Workload = info.Function.Record().GetWorkload()
	if !a.checkDelayAllowed(w, info, options.Delay) || !checkCallFitsWorkers(w, r, info) {
		return
	}
	reservation, err := a.SubmissionBudget.Reserve(info.QuotaKey())
	if err != nil {
		refuseBody(w, r, err, info.bodyLimit)
		return
	}
	defer reservation.Release()
	serve.IgnoreDisconnect(r) // a call sent to the queue is accepted even if the caller disconnects
	body, bodyStream, err := message.ReadOrStreamBody(w, r, a.maxInlineBodyBytes, info.bodyLimit.Bytes, reservation)
	switch {
	case err != nil:
		refuseBody(w, r, err, info.bodyLimit)
		return
	case bodyStream != nil:
		a.submitLargeBody(w, r, info, bodyStream, options)
		return
	}
	id, err := a.Enqueue(r.Context(), info.Function.Name(), newStoredCall(r, info, body), options)
	if err != nil {
		a.writeEnqueueError(w, err, options.IdempotencyKey != "")
		return
	}
	writeAccepted(w, info, id)
}

// newStoredCall returns the request that the queue stores for an async call.
func newStoredCall(r *http.Request, info *RequestInfo, body []byte) *wire.StoredRequest {
	stored := message.NewStoredRequest(
		r, info.Subpath, info.Query, body, info.ForwardedPrefix(), info.Caller.ViaTrustedProxy)
	return message.WithEdgePort(stored, info.Port)
}

// writeAccepted responds to a call that the queue has stored durably.
func writeAccepted(w http.ResponseWriter, info *RequestInfo, id string) {
	w.Header()[message.HeaderCallID] = []string{id}
	w.WriteHeader(cmp.Or(info.AcceptedStatus, http.StatusAccepted))
}

// submitLargeBody enqueues a call whose body is streamed to the queue.
func (a AsyncRoutes) submitLargeBody(
	w http.ResponseWriter, r *http.Request, info *RequestInfo, body *message.BodyStream, options message.CallOptions,
) {
	defer body.ClearReadDeadline()
	uploadSlot, err := a.UploadBudget.Reserve(info.QuotaKey())
	if errors.Is(err, message.ErrCallerQuota) {
		body.CloseConnAfterResponse()
		RefuseOverQuota(w, "concurrent uploads over 1 MiB")
		return
	}
	if err != nil {
		body.CloseConnAfterResponse()
		p := problem.FromCode(wire.Code_CODE_UNAVAILABLE,
			"This edge has reached its limit of concurrent uploads over 1 MiB (EDGE_ASYNC_UPLOADS). The request was not "+
				"processed. Retry later.")
		w.Header().Set(headerOutcome, "none")
		p.Extra = map[string]any{"outcome": "none"}
		problem.Write(w, p)
		return
	}
	defer uploadSlot.Release()
	id, err := a.EnqueueStreamed(r.Context(), info.Function.Name(), newStoredCall(r, info, nil), body, options)
	var enqueueErr EnqueueError
	switch {
	case err == nil:
		writeAccepted(w, info, id)
	case errors.As(err, &enqueueErr):
		body.CloseConnAfterResponse()
		a.writeEnqueueError(w, err, options.IdempotencyKey != "")
	default:
		body.CloseConnAfterResponse()
		refuseBody(w, r, err, info.bodyLimit)
	}
}

// writeEnqueueError tells the caller whether a call that failed with err was enqueued, and how to retry.
func (a AsyncRoutes) writeEnqueueError(w http.ResponseWriter, err error, hasIdempotencyKey bool) {
	var enqueueErr EnqueueError
	if !errors.As(err, &enqueueErr) {
		a.Log.Error("enqueuing an async call failed", "err", err)
		problem.Write(w,
			problem.FromCode(wire.Code_CODE_INTERNAL,
				"The call was not enqueued because of an internal error. Check the edge's log."))
		return
	}
	code, outcome := enqueueErr.Code(), "none"
	detail := "The call was not enqueued: the queue is unreachable or has no quorum. Retry the request."
	switch {
	case enqueueErr.OutcomeUnknown():
		code, outcome = wire.Code_CODE_UNKNOWN, "unknown"
		detail = "The queue did not confirm the call, so it may or may not be enqueued. Check GET /async-calls/" +
			enqueueErr.ID() + " before you retry, or the call may run twice."
		if hasIdempotencyKey {
			detail = "The queue did not confirm the call, so it may or may not be enqueued. Retry with the same " +
				message.HeaderIdempotencyKey + ", and it will be enqueued only once."
		}
		w.Header()[message.HeaderCallID] = []string{enqueueErr.ID()}
	case code == wire.Code_CODE_FULL:
		detail = queueFullDetail(enqueueErr, hasIdempotencyKey)
	case code == wire.Code_CODE_TOO_LARGE:
		detail = "The call was not enqueued: its URL and headers are too large. The limit is 64 KiB with a body of up to 1 " +
			"MiB, and 256 KiB with a larger body."
	case code == wire.Code_CODE_CONFLICT:
		w.Header().Set(headerOutcome, outcome)
		problem.Write(w, problem.Problem{
			Type: "urn:slimfaas:idempotency-key-reused", Title: "Idempotency key reused",
			Status: http.StatusUnprocessableEntity, Extra: map[string]any{"outcome": outcome},
			Detail: "The call was not enqueued: in the last 24 hours, this function received a different request (method, " +
				"path, query, content type or body) with the same " + message.HeaderIdempotencyKey + ". Use a new key for each " +
				"new request.",
		})
		return
	case code != wire.Code_CODE_UNAVAILABLE:
		a.warnings.warn(a.Log, "queue rejected an async call as invalid", err)
		code, detail = wire.Code_CODE_INTERNAL,
			"The call was not enqueued: the queue rejected this edge's request as invalid. Check that the edges and the queue "+
				"nodes run the same version."
	}
	if code == wire.Code_CODE_UNKNOWN || code == wire.Code_CODE_UNAVAILABLE {
		a.warnings.warn(a.Log, "async calls are not being accepted", err)
	}
	w.Header().Set(headerOutcome, outcome)
	p := problem.FromCode(code, detail)
	p.Extra = map[string]any{"outcome": outcome}
	problem.Write(w, p)
}

// serveCallback serves /async-function-callback/{function}/{id}/{status}, where a function reports the result
// of an async call to which it has responded with 202. Like SlimFaas for .NET, it responds with 200 whether
// or not the call exists.
func (a AsyncRoutes) serveCallback(w http.ResponseWriter, r *http.Request, info *RequestInfo) {
	id, err := callid.ParseElementID(info.Params[0])
	if err != nil {
		refuseInvalidCallID(w)
		return
	}
	if !a.checkStreamCallback(w, r, info, id) {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), queueTimeout)
	defer cancel()
	result, err := a.SubmitOp(ctx, &wire.Op{Op: &wire.Op_Callback{Callback: &wire.Callback{
		// The route's parameters after the function's name are the call's ID and its status.
		Id: id[:], Function: info.Function.Name(), Success: strings.EqualFold(info.Params[1], "success"),
	}}})
	if err != nil {
		a.Log.Warn("callback not recorded", "call", id.String(), "fn", info.Function.Name(), "err", err)
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE,
			"The queue did not confirm the callback. It is safe to send it again."))
		return
	}
	switch code := result.GetCode(); code {
	case wire.Code_CODE_UNAVAILABLE, wire.Code_CODE_UNKNOWN, wire.Code_CODE_FULL, wire.Code_CODE_INTERNAL,
		wire.Code_CODE_INVALID:
		a.Log.Warn("callback refused", "call", id.String(), "fn", info.Function.Name(), "code", code.String(),
			"detail", result.GetDetail())
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE,
			"The queue did not record the callback. It is safe to send it again."))
	default: // recorded, or ignored because the call is unknown, finished or belongs to another function
		w.WriteHeader(http.StatusOK)
	}
}

// serveCallStatus serves GET /async-calls/{id}. The caller needs permission to call the root path of the
// call's function.
func (a *API) serveCallStatus(routes AsyncRoutes, w http.ResponseWriter, r *http.Request, info *RequestInfo) {
	id, err := callid.ParseElementID(info.Name)
	if err != nil {
		Refuse(w, validate.NotFound()) // no call has such an id
		return
	}
	wait, release, ok := beginLongPoll(w, info, routes.LongPollSlots, "calls")
	if !ok {
		return
	}
	defer release()
	ctx, cancel := context.WithTimeout(r.Context(), wait+queueTimeout)
	defer cancel()
	response, err := routes.GetCall(ctx, &wire.GetCallRequest{Id: id[:], WaitMs: uint64(wait.Milliseconds())})
	if err != nil {
		if r.Context().Err() != nil {
			panic(http.ErrAbortHandler) // the caller has gone
		}
		routes.Log.Warn("reading an async call failed", "call", id.String(), "err", err)
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE, "The queue did not respond. Retry the request."))
		return
	}
	call := response.GetCall()
	if call == nil {
		Refuse(w, validate.NotFound())
		return
	}
	if a.checkCallAccess(w, r, info, access.ManageCall, call) {
		WriteJSON(w, callview.NewStatus(id, call))
	}
}

// checkCallAccess reports whether the caller may perform an action on an async call. If not, it responds as
// if the call did not exist.
func (a *API) checkCallAccess(
	w http.ResponseWriter, r *http.Request, info *RequestInfo, action access.Action, call *wire.Call,
) bool {
	if !a.exemptionCoversFunction(call.GetFunction(), info) {
		deleteCORSHeaders(w.Header())
		Refuse(w, validate.NotFound())
		return false
	}
	id, _ := callid.ParseElementID(info.Name) // the handler has refused an invalid ID
	resource := access.Resource{IsStreamDelivery: id.IsStreamDelivery()}
	f, exists := a.FindFunction(call.GetFunction())
	if exists {
		resource.Function = f
	}
	switch decision := access.Decide(&info.Caller, action, resource); {
	case decision == access.Allow:
		return true
	case a.AwaitAddress(r, info):
		return a.checkCallAccess(w, r, info, action, call)
	case !exists && !a.FunctionTableSynced():
		refuseFunctionTableNotSynced(w)
	default:
		RefuseAccess(w, action, decision)
	}
	return false
}

func refuseInvalidCallID(w http.ResponseWriter) { writeBadRequest(w, callid.ErrInvalid.Error()+".") }
