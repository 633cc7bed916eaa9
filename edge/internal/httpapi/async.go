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
	// maxWait caps the ?wait= parameter of long-polling requests.
	maxWait = 60 * time.Second
	// queueTimeout is the timeout for requests to the queue, such as callbacks and reads. It does not apply
	// to submitting a call.
	queueTimeout = 5 * time.Second
	// headerOutcome repeats the "outcome" field of a failed submission, for callers that get no body (HEAD).
	headerOutcome = "Outcome"
)

// Async holds the dependencies of the routes for async calls.
type Async struct {
	// Accept enqueues a call and returns its ID once the call is durable. The error may be an AcceptError.
	Accept func(
		ctx context.Context, function string, request *wire.StoredRequest, o message.CallOptions,
	) (id string, err error)
	// AcceptLarge is like Accept, but reads the request's body from body. It may also return the
	// errors of message.Body.
	AcceptLarge func(
		ctx context.Context, function string, request *wire.StoredRequest, body *message.BodyStream, o message.CallOptions,
	) (id string, err error)
	// Do submits an operation to the queue's leader.
	Do func(context.Context, *wire.Op) (*wire.OpResult, error)
	// GetCall reads the state of a call, and GetResult reads the function's stored response.
	GetCall   func(context.Context, *wire.GetCallRequest) (*wire.GetCallResponse, error)
	GetResult func(context.Context, *wire.GetResultRequest) (*wire.GetResultResponse, error)
	// Polls limits the number of requests that wait for a call to finish.
	Polls *quota.Pool
	// Budget limits the calls that are being submitted at one time. Uploads limits how many of them may have
	// a streamed body. MaxBody is the maximum body size in bytes.
	Budget, Uploads *message.Budget
	MaxBody         int64
	// MaxKeylessDelay is the maximum SlimFaas-Delay for an external caller without an API key, if keys are
	// configured. Zero means the same limit as for other callers.
	MaxKeylessDelay time.Duration
	Log             *slog.Logger
	warnings        *throttledLog
	api             *API
	maxInlineBody   int64 // in bytes; larger bodies are streamed to the queue
}

// throttledLog logs at most one warning a second, with the number of suppressed ones. It is for errors that
// may occur thousands of times a second.
type throttledLog struct {
	last       atomic.Int64 // unix nanoseconds
	suppressed atomic.Int64
}

func (l *throttledLog) warn(log *slog.Logger, text string, err error) {
	now, last := time.Now().UnixNano(), l.last.Load()
	if now-last < int64(time.Second) || !l.last.CompareAndSwap(last, now) {
		l.suppressed.Add(1)
		return
	}
	log.Warn(text, "err", err, "more", l.suppressed.Swap(0)) //nolint:sloglint // the callers' texts are constants
}

// AcceptError is the error for a call whose acceptance the queue did not confirm.
type AcceptError interface {
	error
	ID() string
	Code() wire.Code
	// Unknown reports whether the call was handed to the queue and may have been committed.
	OutcomeUnknown() bool
}

// HandleAsync registers /async-function, /async-function-callback and /async-calls/{id}.
func (a *API) HandleAsync(o Async) {
	o.warnings, o.api, o.maxInlineBody = &throttledLog{}, a, inlineBodyLimit(a.Limits)
	a.bodyLimits[route.AsyncFunction] = message.Limit{Bytes: o.MaxBody, Setting: "EDGE_MAX_ASYNC_BODY"}
	a.Handle(route.AsyncFunction, o.serveSubmit)
	a.Handle(route.AsyncCallback, o.serveCallback)
	a.Handle(route.AsyncCall, func(w http.ResponseWriter, r *http.Request, in *Request) {
		if r.Method == http.MethodDelete {
			a.serveCancelCall(o, w, r, in)
			return
		}
		a.serveCallStatus(o, w, r, in)
	})
	a.Handle(route.AsyncResult, func(w http.ResponseWriter, r *http.Request, in *Request) {
		a.serveCallResult(o, w, r, in)
	})
}

// inlineBodyLimit returns the size in bytes of the largest body that fits into a single queue command,
// together with the largest allowed header and URI.
func inlineBodyLimit(limits validate.Limits) int64 {
	const overhead = 8 << 10 // header fields added by the edge, and the encoding
	return min(wire.MaxInlineBody, wire.MaxPayload-int64(limits.Header+limits.URI)-overhead)
}

// serveSubmit enqueues the request as an async call.
func (a Async) serveSubmit(w http.ResponseWriter, r *http.Request, in *Request) {
	options, err := message.ParseCallOptions(r.Header)
	if err != nil {
		badRequest(w, err.Error())
		return
	}
	options.From, options.Caller = a.api.classifyCaller(r, in)
	options.Workload = in.Function.Record().GetWorkload()
	if !a.checkDelay(w, options) || !checkCallFitsWorkers(w, r, in) {
		return
	}
	share, err := a.Budget.Reserve(in.QuotaKey())
	if err != nil {
		refuseBody(w, r, err, in.bodyLimit)
		return
	}
	defer share.Release()
	serve.IgnoreDisconnect(r) // a call sent to the queue is accepted even if the caller disconnects
	body, rest, err := message.ReadOrStreamBody(w, r, a.maxInlineBody, in.bodyLimit.Bytes, share)
	switch {
	case err != nil:
		refuseBody(w, r, err, in.bodyLimit)
		return
	case rest != nil:
		a.submitLargeBody(w, r, in, rest, options)
		return
	}
	id, err := a.Accept(r.Context(), in.Function.Name(),
		message.NewStoredRequest(r, in.Rest, in.Query, body, in.Prefix(), in.Caller.ViaProxy), options)
	if err != nil {
		a.writeAcceptError(w, err, options.IdempotencyKey != "")
		return
	}
	writeAccepted(w, in, id)
}

// writeAccepted responds to a call that the queue has stored durably.
func writeAccepted(w http.ResponseWriter, in *Request, id string) {
	w.Header()[message.HeaderElementID] = []string{id}
	w.WriteHeader(cmp.Or(in.AcceptedStatus, http.StatusAccepted))
}

// submitLargeBody enqueues a call whose body is streamed to the queue.
func (a Async) submitLargeBody(
	w http.ResponseWriter, r *http.Request, in *Request, body *message.BodyStream, options message.CallOptions,
) {
	defer body.Close()
	uploadSlot, err := a.Uploads.Reserve(in.QuotaKey())
	if errors.Is(err, message.ErrCallerQuota) {
		body.Abandon()
		RefuseOverQuota(w, "bodies over 1 MiB being taken")
		return
	}
	if err != nil {
		body.Abandon()
		p := problem.FromCode(wire.Code_CODE_UNAVAILABLE,
			"This edge is taking as many bodies over 1 MiB as it may at one time (EDGE_ASYNC_UPLOADS). "+
				"Nothing was done with this one; send it again.")
		w.Header().Set(headerOutcome, "none")
		p.Extra = map[string]any{"outcome": "none"}
		problem.Write(w, p)
		return
	}
	defer uploadSlot.Release()
	id, err := a.AcceptLarge(r.Context(), in.Function.Name(),
		message.NewStoredRequest(r, in.Rest, in.Query, nil, in.Prefix(), in.Caller.ViaProxy), body, options)
	var refusal AcceptError
	switch {
	case err == nil:
		writeAccepted(w, in, id)
	case errors.As(err, &refusal):
		body.Abandon()
		a.writeAcceptError(w, err, options.IdempotencyKey != "")
	default:
		body.Abandon()
		refuseBody(w, r, err, in.bodyLimit)
	}
}

// writeAcceptError tells the caller whether a call that failed with err was enqueued, and how to retry. keyed
// is true if the call had an idempotency key.
func (a Async) writeAcceptError(w http.ResponseWriter, err error, keyed bool) {
	var refusal AcceptError
	if !errors.As(err, &refusal) {
		a.Log.Error("accepting a call", "err", err)
		problem.Write(w,
			problem.FromCode(wire.Code_CODE_INTERNAL, "The call was not enqueued; the reason is in the log of this edge."))
		return
	}
	code, outcome := refusal.Code(), "none"
	detail := "Nothing was enqueued: the queue has no majority or cannot be reached. Send the call again."
	switch {
	case refusal.OutcomeUnknown():
		code, outcome = wire.Code_CODE_UNKNOWN, "unknown"
		detail = "The call was handed to the queue, and whether it is enqueued is not known. GET /async-calls/" +
			refusal.ID() + " tells; sending it again may run it twice."
		if keyed {
			detail = "The call was handed to the queue, and whether it is enqueued is not known. Send it again with the same " + message.HeaderIdempotencyKey + ": it is enqueued once."
		}
		w.Header()[message.HeaderElementID] = []string{refusal.ID()}
	case code == wire.Code_CODE_FULL:
		detail = queueFullDetail(refusal, keyed)
	case code == wire.Code_CODE_TOO_LARGE:
		detail = "Nothing was enqueued: the request with its headers is larger than a queued call may be (64 KiB beside a " +
			"body of up to 1 MiB, 256 KiB beside a larger one)."
	case code == wire.Code_CODE_CONFLICT:
		w.Header().Set(headerOutcome, outcome)
		problem.Write(w, problem.Problem{
			Type: "urn:slimfaas:idempotency-key-reused", Title: "The idempotency key was used for another request",
			Status: http.StatusUnprocessableEntity, Extra: map[string]any{"outcome": outcome},
			Detail: "Nothing was enqueued: within the last 24 h you sent this function another request (method, path, query, " +
				"content type or body differ) with this " + message.HeaderIdempotencyKey + ". Use a new key for a new request.",
		})
		return
	case code != wire.Code_CODE_UNAVAILABLE:
		a.warnings.warn(a.Log, "queue rejected an async call as invalid", err)
		code, detail = wire.Code_CODE_INTERNAL,
			"Nothing was enqueued: the queue did not understand this edge. Are both of the same release?"
	}
	if code == wire.Code_CODE_UNKNOWN || code == wire.Code_CODE_UNAVAILABLE {
		a.warnings.warn(a.Log, "async calls are not being accepted", err)
	}
	w.Header().Set(headerOutcome, outcome)
	p := problem.FromCode(code, detail)
	p.Extra = map[string]any{"outcome": outcome}
	problem.Write(w, p)
}

// serveCallback completes a call whose function responded with 202. Like SlimFaas for .NET, it responds with
// 200 whether or not the call exists.
func (a Async) serveCallback(w http.ResponseWriter, r *http.Request, in *Request) {
	id, err := callid.Parse(in.Params[0])
	if err != nil {
		refuseInvalidCallID(w)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), queueTimeout)
	defer cancel()
	result, err := a.Do(ctx, &wire.Op{Op: &wire.Op_Callback{Callback: &wire.Callback{
		Id: id[:], Function: in.Function.Name(), Success: strings.EqualFold(in.Params[1], "success"),
	}}})
	if err != nil {
		a.Log.Warn("callback not recorded", "call", id.String(), "fn", in.Function.Name(), "err", err)
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE,
			"The queue did not confirm the callback. Send it again; a second one changes nothing."))
		return
	}
	switch code := result.GetCode(); code {
	case wire.Code_CODE_UNAVAILABLE, wire.Code_CODE_UNKNOWN, wire.Code_CODE_FULL, wire.Code_CODE_INTERNAL,
		wire.Code_CODE_INVALID:
		a.Log.Warn("callback refused", "call", id.String(), "fn", in.Function.Name(), "code", code.String(),
			"detail", result.GetDetail())
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE,
			"The queue did not record the callback. Send it again; a second one changes nothing."))
	default: // recorded, or the call is unknown, finished or another function's
		w.WriteHeader(http.StatusOK)
	}
}

// serveCallStatus serves GET /async-calls/{id}. The caller needs permission to call the function with an
// empty path.
func (a *API) serveCallStatus(o Async, w http.ResponseWriter, r *http.Request, in *Request) {
	id, err := callid.Parse(in.Name)
	if err != nil {
		Refuse(w, validate.NotFound()) // no call has such an id
		return
	}
	wait, release, ok := beginLongPoll(w, in, o.Polls, "calls")
	if !ok {
		return
	}
	defer release()
	ctx, cancel := context.WithTimeout(r.Context(), wait+queueTimeout)
	defer cancel()
	response, err := o.GetCall(ctx, &wire.GetCallRequest{Id: id[:], WaitMs: uint64(wait.Milliseconds())})
	if err != nil {
		if r.Context().Err() != nil {
			panic(http.ErrAbortHandler) // the caller has gone
		}
		o.Log.Warn("reading a call", "call", id.String(), "err", err)
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE, "The queue did not answer. Ask again."))
		return
	}
	c := response.GetCall()
	if c == nil {
		Refuse(w, validate.NotFound())
		return
	}
	if a.checkCallAccess(w, in, c.GetFunction()) {
		WriteJSON(w, callview.StatusOf(id, c))
	}
}

// checkCallAccess reports whether the caller may access the async calls of a function. If not, it responds as
// if the call did not exist.
func (a *API) checkCallAccess(w http.ResponseWriter, in *Request, function string) bool {
	if !a.allowsCallOf(function, in) {
		dropCORS(w.Header())
		Refuse(w, validate.NotFound())
		return false
	}
	f, known := a.Find(function)
	switch {
	case known && in.MayCall(f, ""):
		return a.checkAPIKey(w, in, f) // reading a call needs the same key as making the call
	case in.Caller.Internal:
		return true
	case !known && !a.Synced():
		refuseNotSynced(w)
	default:
		Refuse(w, validate.NotFound())
	}
	return false
}

func refuseInvalidCallID(w http.ResponseWriter) { badRequest(w, callid.ErrInvalid.Error()+".") }
