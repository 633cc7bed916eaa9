package httpapi

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	validate "github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/callid"
	"github.com/slimfaas/slimfaas/shared/callview"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// maxWait bounds ?wait= of /async-calls.
	maxWait = 60 * time.Second
	// queueWithin bounds what the queue is asked besides accepting: callbacks, reads.
	queueWithin = 5 * time.Second
	// headerOutcome repeats the `outcome` member of a refused accept, for callers that see no body (HEAD).
	headerOutcome = "Outcome"
)

// Async is what the routes of async calls need.
type Async struct {
	// Accept enqueues a call and returns the id once the call is durable. The error may be a
	// Refusal.
	Accept func(ctx context.Context, function string, request *wire.StoredRequest, o message.CallOptions) (id string, err error)
	// AcceptLarge is like Accept, but reads the request's body from body. It may also return the
	// errors of message.Body.
	AcceptLarge func(ctx context.Context, function string, request *wire.StoredRequest, body *message.Rest, o message.CallOptions) (id string, err error)
	// Do hands an operation to the queue leader.
	Do func(context.Context, *wire.Op) (*wire.OpResult, error)
	// GetCall and GetResult read a call, and what its function answered.
	GetCall   func(context.Context, *wire.GetCallRequest) (*wire.GetCallResponse, error)
	GetResult func(context.Context, *wire.GetResultRequest) (*wire.GetResultResponse, error)
	// Polls bounds requests that wait for the end of a call.
	Polls *quota.Pool
	// Budget bounds the calls being accepted at a time. Uploads bounds how many of these calls
	// exceed inlineBody. MaxBody bounds each body, in bytes.
	Budget, Uploads *message.Budget
	MaxBody         int64
	// KeylessDelay is the longest delay for an outside caller without a key, if keys are
	// configured. 0: the same limit as for other callers.
	KeylessDelay time.Duration
	Log          *slog.Logger
	seldom       *seldom
	api          *API
	inline       int64 // in bytes; larger bodies are streamed to the queue
}

// seldom logs at most once a second, with a count. It is for events that may occur thousands of
// times a second.
type seldom struct {
	last   atomic.Int64 // unix nanoseconds
	missed atomic.Int64
}

func (s *seldom) warn(log *slog.Logger, text string, err error) {
	now, last := time.Now().UnixNano(), s.last.Load()
	if now-last < int64(time.Second) || !s.last.CompareAndSwap(last, now) {
		s.missed.Add(1)
		return
	}
	log.Warn(text, "err", err, "more", s.missed.Swap(0)) //nolint:sloglint // the callers' texts are constants
}

// Refusal is the error for a call whose acceptance was not confirmed.
type Refusal interface {
	error
	ID() string
	Code() wire.Code
	// Unknown reports whether the call was handed to the queue and may have been committed.
	Unknown() bool
}

// HandleAsync answers /async-function, its callback and /async-calls.
func (a *API) HandleAsync(o Async) {
	o.seldom, o.api, o.inline = &seldom{}, a, inlineBody(a.Limits)
	a.bodies[route.AsyncFunction] = message.Limit{Bytes: o.MaxBody, Setting: "EDGE_MAX_ASYNC_BODY"}
	a.Handle(route.AsyncFunction, o.accept)
	a.Handle(route.AsyncCallback, o.callback)
	a.Handle(route.AsyncCall, func(w http.ResponseWriter, r *http.Request, in *Request) {
		if r.Method == http.MethodDelete {
			a.cancel(o, w, r, in)
			return
		}
		a.call(o, w, r, in)
	})
	a.Handle(route.AsyncResult, func(w http.ResponseWriter, r *http.Request, in *Request) { a.result(o, w, r, in) })
}

// inlineBody returns the size in bytes of the largest body that fits into a single queue command,
// together with the largest allowed headers and URI.
func inlineBody(limits validate.Limits) int64 {
	const others = 8 << 10 // what the edge adds, and what the encoding takes
	return min(wire.MaxInlineBody, wire.MaxPayload-int64(limits.Header+limits.URI)-others)
}

func (o Async) accept(w http.ResponseWriter, r *http.Request, in *Request) {
	options, err := message.OptionsFrom(r.Header)
	if err != nil {
		badRequest(w, err.Error())
		return
	}
	options.From, options.Caller = o.api.sender(r, in)
	options.Workload = in.Function.Record().GetWorkload()
	if !o.mayDelay(w, options) || !fitsWorkers(w, r, in) {
		return
	}
	share, err := o.Budget.Begin(in.Counted())
	if err != nil {
		refuseBody(w, r, err, in.limit)
		return
	}
	defer share.Release()
	serve.Forgo(r) // a call handed to the queue is accepted even if the caller leaves
	body, rest, err := message.BodyOrRest(w, r, o.inline, in.limit.Bytes, share)
	switch {
	case err != nil:
		refuseBody(w, r, err, in.limit)
		return
	case rest != nil:
		o.acceptLarge(w, r, in, rest, options)
		return
	}
	id, err := o.Accept(r.Context(), in.Function.Name(), message.From(r, in.Rest, in.Query, body, in.Prefix(), in.Caller.ViaProxy), options)
	if err != nil {
		o.refuse(w, err, options.Key != "")
		return
	}
	taken(w, in, id)
}

// taken answers for a call that is durable.
func taken(w http.ResponseWriter, in *Request, id string) {
	w.Header()[message.HeaderElementID] = []string{id}
	w.WriteHeader(cmp.Or(in.Accepted, http.StatusAccepted))
}

// acceptLarge accepts a call whose body is streamed to the queue.
func (o Async) acceptLarge(w http.ResponseWriter, r *http.Request, in *Request, body *message.Rest, options message.CallOptions) {
	defer body.Close()
	place, err := o.Uploads.Begin(in.Counted())
	if errors.Is(err, message.ErrShare) {
		body.Abandon()
		TooMuch(w, "bodies over 1 MiB being taken")
		return
	}
	if err != nil {
		body.Abandon()
		p := problem.FromCode(wire.Code_CODE_UNAVAILABLE, "This edge is taking as many bodies over 1 MiB as it may at one time (EDGE_ASYNC_UPLOADS). Nothing was done with this one; send it again.")
		w.Header().Set(headerOutcome, "none")
		p.Extra = map[string]any{"outcome": "none"}
		problem.Write(w, p)
		return
	}
	defer place.Release()
	id, err := o.AcceptLarge(r.Context(), in.Function.Name(), message.From(r, in.Rest, in.Query, nil, in.Prefix(), in.Caller.ViaProxy), body, options)
	var refusal Refusal
	switch {
	case err == nil:
		taken(w, in, id)
	case errors.As(err, &refusal):
		body.Abandon()
		o.refuse(w, err, options.Key != "")
	default:
		body.Abandon()
		refuseBody(w, r, err, in.limit)
	}
}

// refuse says what became of a call that was not accepted, and what the caller can do. keyed is
// true if the call had an idempotency key.
func (o Async) refuse(w http.ResponseWriter, err error, keyed bool) {
	var refusal Refusal
	if !errors.As(err, &refusal) {
		o.Log.Error("accepting a call", "err", err)
		problem.Write(w, problem.FromCode(wire.Code_CODE_INTERNAL, "The call was not enqueued; the reason is in the log of this edge."))
		return
	}
	code, outcome := refusal.Code(), "none"
	detail := "Nothing was enqueued: the queue has no majority or cannot be reached. Send the call again."
	switch {
	case refusal.Unknown():
		code, outcome = wire.Code_CODE_UNKNOWN, "unknown"
		detail = "The call was handed to the queue, and whether it is enqueued is not known. GET /async-calls/" + refusal.ID() + " tells; sending it again may run it twice."
		if keyed {
			detail = "The call was handed to the queue, and whether it is enqueued is not known. Send it again with the same " + message.HeaderIdempotencyKey + ": it is enqueued once."
		}
		w.Header()[message.HeaderElementID] = []string{refusal.ID()}
	case code == wire.Code_CODE_FULL:
		detail = fullBecause(refusal, keyed)
	case code == wire.Code_CODE_TOO_LARGE:
		detail = "Nothing was enqueued: the request with its headers is larger than a queued call may be (64 KiB beside a body of up to 1 MiB, 256 KiB beside a larger one)."
	case code == wire.Code_CODE_CONFLICT:
		w.Header().Set(headerOutcome, outcome)
		problem.Write(w, problem.Problem{
			Type: "urn:slimfaas:idempotency-key-reused", Title: "The idempotency key was used for another request",
			Status: http.StatusUnprocessableEntity, Extra: map[string]any{"outcome": outcome},
			Detail: "Nothing was enqueued: within the last 24 h you sent this function another request (method, path, query, content type or body differ) with this " + message.HeaderIdempotencyKey + ". Use a new key for a new request.",
		})
		return
	case code != wire.Code_CODE_UNAVAILABLE:
		o.seldom.warn(o.Log, "the queue did not understand a call", err)
		code, detail = wire.Code_CODE_INTERNAL, "Nothing was enqueued: the queue did not understand this edge. Are both of the same release?"
	}
	if code == wire.Code_CODE_UNKNOWN || code == wire.Code_CODE_UNAVAILABLE {
		o.seldom.warn(o.Log, "calls are not accepted", err)
	}
	w.Header().Set(headerOutcome, outcome)
	p := problem.FromCode(code, detail)
	p.Extra = map[string]any{"outcome": outcome}
	problem.Write(w, p)
}

// readBody reads a body within limit and share, or answers why not.
func readBody(w http.ResponseWriter, r *http.Request, limit message.Limit, share *message.Share) ([]byte, bool) {
	body, err := message.Body(w, r, limit.Bytes, share)
	if err != nil {
		refuseBody(w, r, err, limit)
		return nil, false
	}
	return body, true
}

// refuseBody answers why a body was not taken.
func refuseBody(w http.ResponseWriter, r *http.Request, err error, limit message.Limit) {
	switch {
	case errors.Is(err, message.ErrTooLarge):
		problem.Write(w, limit.TooLarge())
	case errors.Is(err, message.ErrFull):
		full(w)
	case errors.Is(err, message.ErrShare):
		TooMuch(w, "requests being taken")
	case r.Context().Err() != nil:
		panic(http.ErrAbortHandler) // the caller has gone
	default:
		Refuse(w, validate.Refusal{
			Status: http.StatusBadRequest, Type: "bad-request", Title: "Bad request",
			Detail: "The body broke off or came too slowly; nothing was done with it.",
		})
	}
}

// full refuses a request because this edge has reached its limit of bodies in memory.
func full(w http.ResponseWriter) {
	p := problem.FromCode(wire.Code_CODE_FULL, "This edge is taking as many requests as it may hold in memory. Nothing was done with this one; send it again.")
	w.Header().Set(headerOutcome, "none")
	p.Extra = map[string]any{"outcome": "none"}
	problem.Write(w, p)
}

// callback ends a call whose function answered 202. As the original, it answers 200 whether or not the call is known.
func (o Async) callback(w http.ResponseWriter, r *http.Request, in *Request) {
	id, err := callid.Parse(in.Params[0])
	if err != nil {
		badID(w)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), queueWithin)
	defer cancel()
	result, err := o.Do(ctx, &wire.Op{Op: &wire.Op_Callback{Callback: &wire.Callback{
		Id: id[:], Function: in.Function.Name(), Success: strings.EqualFold(in.Params[1], "success"),
	}}})
	if err != nil {
		o.Log.Warn("callback not recorded", "call", id.String(), "fn", in.Function.Name(), "err", err)
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE, "The queue did not confirm the callback. Send it again; a second one changes nothing."))
		return
	}
	switch code := result.GetCode(); code {
	case wire.Code_CODE_UNAVAILABLE, wire.Code_CODE_UNKNOWN, wire.Code_CODE_FULL, wire.Code_CODE_INTERNAL, wire.Code_CODE_INVALID:
		o.Log.Warn("callback refused", "call", id.String(), "fn", in.Function.Name(), "code", code.String(), "detail", result.GetDetail())
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE, "The queue did not record the callback. Send it again; a second one changes nothing."))
	default: // recorded, or there is nothing to record: unknown, ended, another function's
		w.WriteHeader(http.StatusOK)
	}
}

// call answers /async-calls/{id}. Access follows the rules for calling the function with an empty
// path.
func (a *API) call(o Async, w http.ResponseWriter, r *http.Request, in *Request) {
	id, err := callid.Parse(in.Name)
	if err != nil {
		Refuse(w, validate.NotFound()) // no call has such an id
		return
	}
	wait, give, ok := poll(w, in, o.Polls, "calls")
	if !ok {
		return
	}
	defer give()
	ctx, cancel := context.WithTimeout(r.Context(), wait+queueWithin)
	defer cancel()
	answer, err := o.GetCall(ctx, &wire.GetCallRequest{Id: id[:], WaitMs: uint64(wait.Milliseconds())})
	if err != nil {
		if r.Context().Err() != nil {
			panic(http.ErrAbortHandler) // the caller has gone
		}
		o.Log.Warn("reading a call", "call", id.String(), "err", err)
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE, "The queue did not answer. Ask again."))
		return
	}
	c := answer.GetCall()
	if c == nil {
		Refuse(w, validate.NotFound())
		return
	}
	if a.maySee(w, in, c.GetFunction()) {
		WriteJSON(w, callview.StatusOf(id, c))
	}
}

// maySee reports whether the caller may know of a function's calls. If not, maySee answers as if
// there were no such call.
func (a *API) maySee(w http.ResponseWriter, in *Request, function string) bool {
	if !a.allowsCallOf(function, in) {
		dropCORS(w.Header())
		Refuse(w, validate.NotFound())
		return false
	}
	f, known := a.Find(function)
	switch {
	case known && in.MayCall(f, ""):
		return a.opens(w, in, f) // reading a call needs the same key as making the call
	case in.Caller.Internal:
		return true
	case !known && !a.Synced():
		noTable(w)
	default:
		Refuse(w, validate.NotFound())
	}
	return false
}

// poll returns how long a request may wait for the end of a call or a run, as its ?wait= asks. A request that waits takes a place in polls, and
// give returns that place. ok is false when poll has refused the request.
func poll(w http.ResponseWriter, in *Request, polls *quota.Pool, what string) (wait time.Duration, give func(), ok bool) {
	wait, ok = waitOf(in.Query)
	if !ok {
		badRequest(w, "wait is a duration of at most 60s, such as 30s or 500ms.")
		return 0, nil, false
	}
	if wait == 0 {
		return 0, func() {}, true
	}
	switch err := polls.Take(in.Counted(), 1); {
	case errors.Is(err, quota.ErrShare):
		TooMuch(w, "requests that wait for "+what)
		return 0, nil, false
	case err != nil:
		return 0, func() {}, true // the caller gets the current state and asks again
	}
	return wait, func() { polls.Give(in.Counted(), 1) }, true
}

// waitOf reads ?wait=: a duration, or whole seconds. Absent is 0; more than maxWait is maxWait.
func waitOf(query string) (time.Duration, bool) {
	values, err := url.ParseQuery(query)
	if err != nil {
		return 0, false
	}
	text := values.Get("wait")
	if text == "" {
		return 0, true
	}
	if seconds, err := strconv.ParseUint(text, 10, 16); err == nil {
		return min(time.Duration(seconds)*time.Second, maxWait), true
	}
	wait, err := time.ParseDuration(text)
	return min(wait, maxWait), err == nil && wait >= 0
}

func badID(w http.ResponseWriter) { badRequest(w, callid.ErrInvalid.Error()+".") }

func badRequest(w http.ResponseWriter, detail string) {
	Refuse(w, validate.Refusal{Status: http.StatusBadRequest, Type: "bad-request", Title: "Bad request", Detail: detail})
}
