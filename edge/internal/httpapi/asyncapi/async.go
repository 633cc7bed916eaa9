// Package asyncapi serves the routes that submit async calls, report their results, and read or cancel them.
package asyncapi

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/async"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Enqueuer stores calls whose body has been read. async.Enqueuer implements it.
type Enqueuer interface {
	// Enqueue enqueues a call and returns its ID once the call is durable. The error may be an EnqueueError.
	Enqueue(
		ctx context.Context, function string, request *wire.StoredRequest, options storedrequest.CallOptions,
	) (storedrequest.Receipt, error)
}

// Uploader stores calls with a large body. *async.Uploader implements it.
type Uploader interface {
	// Enqueue is like Enqueuer.Enqueue, but streams body to the queue. It may also return an error from reading body.
	Enqueue(
		ctx context.Context, function string, request *wire.StoredRequest, body async.Body, options storedrequest.CallOptions,
	) (storedrequest.Receipt, error)
}

// Queue is the part of *queueclient.Client that reads and changes stored calls.
type Queue interface {
	// Do submits a state change, such as a cancellation, to the queue's leader.
	Do(context.Context, *wire.Op) (*wire.OpResult, error)
	// GetCall reads the state of a call, and GetResult reads the function's stored response.
	GetCall(context.Context, *wire.GetCallRequest) (*wire.GetCallResponse, error)
	GetResult(context.Context, *wire.GetResultRequest) (*wire.GetResultResponse, error)
}

// Routes serves the routes for async calls, which are stored in the queue and delivered later.
type Routes struct {
	Enqueuer Enqueuer
	Uploader Uploader
	Queue    Queue
	// LongPollSlots limits the number of requests that wait for a call to finish.
	LongPollSlots *quota.Pool
	// SubmissionBudget limits the number and memory of the calls that are being submitted at one time.
	// UploadBudget limits how many of them may have a streamed body.
	SubmissionBudget, UploadBudget *storedrequest.Budget
	// MaxBodyBytes is the largest request body that an async call may have.
	MaxBodyBytes int64
	// MaxKeylessDelay is the maximum SlimFaas-Delay for an external caller without an API key, if keys are
	// configured. Zero means the same limit as for other callers.
	MaxKeylessDelay    time.Duration
	Log                *slog.Logger
	warnings           *httpapi.ThrottledLog
	api                *httpapi.API
	maxInlineBodyBytes int64 // in bytes; larger bodies are streamed to the queue
}

// Register registers /async-function, /async-function-callback and /async-calls/{id}.
func Register(api *httpapi.API, routes Routes) {
	routes.api = api
	routes.warnings = &httpapi.ThrottledLog{}
	routes.maxInlineBodyBytes = httpapi.InlineBodyLimit(api.RequestLimits)
	api.SetBodyLimit(route.AsyncFunction, storedrequest.Limit{Bytes: routes.MaxBodyBytes, Setting: "EDGE_MAX_ASYNC_BODY"})
	api.Handle(route.AsyncFunction, routes.serveSubmit)
	api.Handle(route.AsyncCallback, routes.serveCallback)
	api.Handle(route.AsyncCall, func(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
		if r.Method == http.MethodDelete {
			routes.serveCancelCall(w, r, info)
			return
		}
		routes.serveCallStatus(w, r, info)
	})
	api.Handle(route.AsyncResult, routes.serveCallResult)
}

// serveSubmit enqueues the request as an async call.
func (a Routes) serveSubmit(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
	options, err := storedrequest.ParseCallOptions(r.Header)
	if err != nil {
		httpapi.WriteBadRequest(w, err.Error())
		return
	}
	orderingKey, ok := a.api.ReadOrderingKey(w, r, info)
	if !ok {
		return
	}
	options.OrderingKey = orderingKey
	options.CallerKind = info.Caller.Kind()
	options.Caller = info.CallerID(r)
	options.Workload = info.Function.Record().GetWorkload()
	options.Attributes = storedrequest.EncodeAttributes(info.Function.Spec(), info.Subpath)
	if options.IdempotencyKey != "" && options.ResultTTL > 0 {
		options.Attributes = storedrequest.WithCredentials(options.Attributes, info.CredentialsHash(r))
	}
	if info.AcceptedStatus != 0 {
		options.Attributes = storedrequest.AsWebhook(options.Attributes)
	}
	if !a.checkDelayAllowed(w, r, info, options.Delay) || !checkCallFitsWorkers(w, r, info) {
		return
	}
	reservation, err := a.SubmissionBudget.Reserve(info.QuotaKey())
	if err != nil {
		httpapi.RefuseBody(w, r, err, info.BodyLimit)
		return
	}
	defer reservation.Release()
	httpserver.IgnoreDisconnect(r) // a call sent to the queue is accepted even if the caller disconnects
	body, bodyStream, err := storedrequest.ReadOrStreamBody(w, r, a.maxInlineBodyBytes, info.BodyLimit.Bytes, reservation)
	switch {
	case err != nil:
		httpapi.RefuseBody(w, r, err, info.BodyLimit)
		return
	case bodyStream != nil:
		a.submitLargeBody(w, r, info, bodyStream, options)
		return
	}
	receipt, err := a.Enqueuer.Enqueue(r.Context(), info.Function.Name(), newStoredCall(r, info, body), options)
	if err != nil {
		a.writeEnqueueError(w, err, options.IdempotencyKey != "")
		return
	}
	a.writeAccepted(w, r, info, receipt)
}

// newStoredCall returns the request that the queue stores for an async call.
func newStoredCall(r *http.Request, info *httpapi.RequestInfo, body []byte) *wire.StoredRequest {
	var stored *wire.StoredRequest
	if info.IsFromRelay {
		stored = storedrequest.NewRelayedRequest(r, info.Subpath, info.Query, body)
	} else {
		stored = storedrequest.NewStoredRequest(
			r, info.Subpath, info.Query, body, info.ForwardedPrefix(), info.Caller.ViaTrustedProxy)
	}
	stored.Project = info.Function.Record().GetProject()
	// The receiver of a webhook, or of a request with "Prefer: respond-async", need not know of SlimFaas.
	isFromAsyncRoute := info.Family == route.AsyncFunction && info.AcceptedStatus == 0
	stored.NoCallback = !isFromAsyncRoute && !info.Function.Spec().Configuration.DefaultAsync.AlwaysCallback
	storedrequest.KeepOrderingKey(stored, r.Header)
	return storedrequest.WithEdgePort(stored, info.Port)
}

// writeAccepted responds to a call that the queue has stored durably.
func (a Routes) writeAccepted(
	w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, call storedrequest.Receipt,
) {
	if call.IsDuplicate && !a.confirmDuplicate(w, r, info, call.ID) {
		return
	}
	w.Header()[storedrequest.HeaderCallID] = []string{call.ID}
	w.Header().Set("Cache-Control", "no-store") // a cache in front would acknowledge later calls without storing them
	httpapi.ConfirmOrderingKey(w, r)
	w.WriteHeader(cmp.Or(info.AcceptedStatus, http.StatusAccepted))
}

// confirmDuplicate sets the headers of the response to a repeated call. The first call's ID opens its result, so if
// that is kept for other credentials, confirmDuplicate refuses the request and returns false.
func (a Routes) confirmDuplicate(
	w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, firstID string,
) bool {
	ctx, cancel := context.WithTimeout(r.Context(), httpapi.QueueTimeout)
	defer cancel()
	id, _ := callid.Parse(firstID) // it comes from the queue
	found, err := a.Queue.GetCall(ctx, &wire.GetCallRequest{Id: id[:]})
	if err != nil {
		a.warnings.Warn(a.Log, "reading the first call of an idempotency key failed", err)
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE,
			"This call was already accepted, but the queue did not respond when its state was read. Retry with the "+
				"same Idempotency-Key to get its ID."))
		return false
	}
	if storedrequest.BelongsToOtherCredentials(found.GetCall(), info.CredentialsHash(r)) {
		problem.Write(w, problem.Problem{
			Type:   "urn:slimfaas:accepted-for-other-credentials",
			Title:  "Accepted for other credentials",
			Status: http.StatusUnprocessableEntity,
			Detail: "A call with this request and Idempotency-Key was already accepted. Do not send it again under a " +
				"new key, or it will run twice. It keeps its result, so only a repeat with the same credentials " +
				"gets its ID: the API key, and the headers Authorization, X-Api-Key, Api-Key, X-Auth-Token and Cookie.",
		})
		return false
	}
	httpapi.MarkDuplicate(w)
	w.Header()[httpapi.HeaderCallState] = []string{cmp.Or(callview.States[found.GetCall().GetState()], "Unknown")}
	return true
}

// submitLargeBody enqueues a call whose body is streamed to the queue.
func (a Routes) submitLargeBody(
	w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, body *storedrequest.BodyStream,
	options storedrequest.CallOptions,
) {
	defer body.ClearReadDeadline()
	uploadSlot, err := a.UploadBudget.Reserve(info.QuotaKey())
	if errors.Is(err, storedrequest.ErrCallerQuota) {
		body.CloseConnAfterResponse()
		httpapi.RefuseOverQuota(w, "concurrent uploads over 1 MiB")
		return
	}
	if err != nil {
		body.CloseConnAfterResponse()
		p := problem.FromCode(wire.Code_CODE_UNAVAILABLE,
			"This edge has reached its limit of concurrent uploads over 1 MiB (EDGE_ASYNC_UPLOADS). The request was not "+
				"processed. Retry later.")
		w.Header().Set(httpapi.HeaderOutcome, "none")
		p.Extra = map[string]any{"outcome": "none"}
		problem.Write(w, p)
		return
	}
	defer uploadSlot.Release()
	receipt, err := a.Uploader.Enqueue(r.Context(), info.Function.Name(), newStoredCall(r, info, nil), body, options)
	var enqueueErr httpapi.EnqueueError
	switch {
	case err == nil:
		a.writeAccepted(w, r, info, receipt)
	case errors.As(err, &enqueueErr):
		body.CloseConnAfterResponse()
		a.writeEnqueueError(w, err, options.IdempotencyKey != "")
	default:
		body.CloseConnAfterResponse()
		httpapi.RefuseBody(w, r, err, info.BodyLimit)
	}
}

// writeEnqueueError tells the caller whether a call that failed with err was enqueued, and how to retry.
func (a Routes) writeEnqueueError(w http.ResponseWriter, err error, hasIdempotencyKey bool) {
	var enqueueErr httpapi.EnqueueError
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
		code = wire.Code_CODE_UNKNOWN
		outcome = "unknown"
		detail = "The queue did not confirm the call, so it may or may not be enqueued. Check GET /async-calls/" +
			enqueueErr.ID() + " before you retry, or the call may run twice."
		if hasIdempotencyKey {
			detail = "The queue did not confirm the call, so it may or may not be enqueued. Retry with the same " +
				storedrequest.HeaderIdempotencyKey + ", and it will be enqueued only once."
		}
		w.Header()[storedrequest.HeaderCallID] = []string{enqueueErr.ID()}
	case errors.Is(err, queueclient.ErrLeaderTooOld):
		detail = httpapi.DetailQueueTooOld
	case code == wire.Code_CODE_FULL:
		detail = queueFullDetail(enqueueErr, hasIdempotencyKey)
	case code == wire.Code_CODE_TOO_LARGE:
		detail = "The call was not enqueued: its URL and headers are too large. The limit is 64 KiB with a body of up to 1 " +
			"MiB, and 256 KiB with a larger body."
	case code == wire.Code_CODE_CONFLICT:
		w.Header().Set(httpapi.HeaderOutcome, outcome)
		problem.Write(w, problem.Problem{
			Type:   "urn:slimfaas:idempotency-key-reused",
			Title:  "Idempotency key reused",
			Status: http.StatusUnprocessableEntity,
			Extra:  map[string]any{"outcome": outcome},
			Detail: "The call was not enqueued: in the last 24 hours, this function received a different request (method, " +
				"path, query, content type, ordering key or body) with the same " + storedrequest.HeaderIdempotencyKey +
				". Use a new key for each new request.",
		})
		return
	case code == wire.Code_CODE_STALE:
		a.warnings.Warn(a.Log, "async call refused: another namespace has the function's name", err)
		code = wire.Code_CODE_CONFLICT
		detail = "The call was not enqueued: a workload and workers of another namespace use the same name. Rename one " +
			"of them, or see the edge's log for how to free the name."
	case code != wire.Code_CODE_UNAVAILABLE:
		a.warnings.Warn(a.Log, "queue rejected an async call as invalid", err)
		code = wire.Code_CODE_INTERNAL
		detail = "The call was not enqueued: the queue rejected this edge's request as invalid. " +
			"Check that the edges and the queue nodes run the same version."
	}
	if code == wire.Code_CODE_UNKNOWN || code == wire.Code_CODE_UNAVAILABLE {
		a.warnings.Warn(a.Log, "async calls are not being accepted", err)
	}
	w.Header().Set(httpapi.HeaderOutcome, outcome)
	p := problem.FromCode(code, detail)
	p.Extra = map[string]any{"outcome": outcome}
	problem.Write(w, p)
}

// serveCallback serves /async-function-callback/{function}/{id}/{status}, where a function reports the result
// of an async call to which it has responded with 202. The call's ID authorizes the request. The response is 200
// whether or not the call and the function exist, and both take the same way through the queue, so it reveals nothing.
func (a Routes) serveCallback(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
	id, err := callid.ParseElementID(info.Params[0])
	if err != nil {
		refuseInvalidCallID(w)
		return
	}
	if f, ok := a.api.FindFunction(info.Name); ok && f.RefusesCallbacks() {
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE,
			"The callback was not recorded, because its project is stopping and EDGE_DRAIN has passed. The call is "+
				"retried after the next start."))
		return
	}
	status := info.Params[1]
	isSuccess := strings.EqualFold(status, "success")
	if !isSuccess && !strings.EqualFold(status, "error") {
		httpapi.AddWarning(w, "unknown status %.40s counts as error: end the path with /success or /error", status)
	}
	ctx, cancel := context.WithTimeout(r.Context(), httpapi.QueueTimeout)
	defer cancel()
	result, err := a.Queue.Do(ctx, &wire.Op{Op: &wire.Op_Callback{Callback: &wire.Callback{
		Id:       id[:],
		Function: info.Name,
		Success:  isSuccess,
	}}})
	if errors.Is(err, queueclient.ErrNotFoundOnRetry) { // recorded by an earlier attempt, or ignored
		w.WriteHeader(http.StatusOK)
		return
	}
	if err != nil {
		a.Log.Warn("callback not recorded", "call", id.String(), "fn", info.Name, "err", err)
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE,
			"The queue did not confirm the callback. It is safe to send it again."))
		return
	}
	switch code := result.GetCode(); code {
	case wire.Code_CODE_UNAVAILABLE, wire.Code_CODE_UNKNOWN, wire.Code_CODE_FULL, wire.Code_CODE_INTERNAL,
		wire.Code_CODE_INVALID:
		a.Log.Warn("callback refused", "call", id.String(), "fn", info.Name, "code", code.String(),
			"detail", result.GetDetail())
		problem.Write(w, problem.FromCode(wire.Code_CODE_UNAVAILABLE,
			"The queue did not record the callback. It is safe to send it again."))
	default: // recorded, or ignored because the call is unknown, finished or belongs to another function
		w.WriteHeader(http.StatusOK)
	}
}

// serveCallStatus serves GET /async-calls/{id}. The caller needs permission to call the path that was called.
func (a Routes) serveCallStatus(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
	id, err := callid.ParseElementID(info.Name)
	if err != nil {
		httpapi.Refuse(w, validate.NotFound()) // no call has such an id
		return
	}
	wait, release, ok := httpapi.BeginLongPoll(w, info, a.LongPollSlots, "calls")
	if !ok {
		return
	}
	defer release()
	ctx, cancel := context.WithTimeout(r.Context(), wait+httpapi.QueueTimeout)
	defer cancel()
	var call *wire.Call
	a.api.LongPoll(wait, func(wait time.Duration) (isOver bool) {
		var response *wire.GetCallResponse
		response, err = a.Queue.GetCall(ctx, &wire.GetCallRequest{Id: id[:], WaitMs: uint64(wait.Milliseconds())})
		call = response.GetCall()
		return call == nil || call.GetFinishedUnixMs() != 0 || a.waitsForNextStart(call)
	})
	if err != nil {
		a.writeReadErrorOrAbort(w, r, id, err)
		return
	}
	if call == nil {
		httpapi.Refuse(w, validate.NotFound())
		return
	}
	if a.checkCallAccess(w, r, info, access.ManageCall, call) {
		status := callview.NewStatus(id, call)
		status.NotePause(a.api.IsPaused(call.GetFunction()))
		httpapi.WriteJSON(w, status)
	}
}

// waitsForNextStart reports whether a call cannot finish before its stopping project has started again.
func (a Routes) waitsForNextStart(call *wire.Call) bool {
	f, ok := a.api.FindFunction(call.GetFunction())
	if !ok || !f.IsStopping() {
		return false
	}
	state := call.GetState()
	isUnderWay := state == wire.CallState_CALL_STATE_RUNNING || state == wire.CallState_CALL_STATE_AWAITING
	return !isUnderWay || f.RefusesCallbacks()
}

// checkCallAccess reports whether the caller may perform an action on an async call. If not, it responds as
// if the call did not exist.
func (a Routes) checkCallAccess(
	w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, action access.Action, call *wire.Call,
) bool {
	if !a.api.ExemptionCoversFunction(call.GetFunction(), info) {
		httpapi.DeleteCORSHeaders(w.Header())
		httpapi.Refuse(w, validate.NotFound())
		return false
	}
	id, _ := callid.ParseElementID(info.Name) // the handler has refused an invalid ID
	resource := access.Resource{IsStreamDelivery: id.IsStreamDelivery()}
	resource.Path, resource.HasPrivatePath = storedrequest.CalledPath(call)
	f, exists := a.api.FindFunction(call.GetFunction())
	if exists {
		resource.Function = f
	}
	switch decision := access.Decide(&info.Caller, action, resource); {
	case decision == access.Allow:
		return true
	case a.api.AwaitAddress(r, info):
		return a.checkCallAccess(w, r, info, action, call)
	case !exists && !a.api.KnowsAllFunctions():
		httpapi.RefuseFunctionTableNotSynced(w)
	default:
		httpapi.RefuseAccess(w, action, decision)
	}
	return false
}

func refuseInvalidCallID(w http.ResponseWriter) {
	httpapi.WriteBadRequest(w, callid.ErrInvalid.Error()+".")
}
