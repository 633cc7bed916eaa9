// Package async implements the edge's part of async calls. The Enqueuer and the Uploader store new calls in
// the queue; a call is accepted once the queue reports it durable. The Deliverer sends calls to replicas when
// the queue's leader assigns them to this edge.
//
// The Deliverer keeps one bidirectional stream to the leader. It opens the stream with a hello, and the
// leader responds with a welcome that names the edge's session. The leader then sends grants. A grant assigns
// one attempt of a call to this edge, and carries a fence (a fencing token) with which the queue rejects
// stale results. The edge holds an attempt from its grant until the leader acknowledges its result, and its
// heartbeats summarize the attempts that it holds.
package async

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// AcceptTimeout is how long the queue may take to accept a call. After that, the caller gets an error.
const AcceptTimeout = 5 * time.Second

// Queue is the part of *queueclient.Client that changes the queue's state.
type Queue interface {
	// Do submits one operation to the queue's leader.
	Do(context.Context, *wire.Op) (*wire.OpResult, error)
}

// EnqueueError reports that the queue did not confirm a call.
type EnqueueError struct {
	id             callid.ID
	code           wire.Code
	reason         wire.Reason
	limit          wire.QueueLimit
	outcomeUnknown bool
	err            error
}

func (e *EnqueueError) Error() string {
	outcome := "not submitted"
	if e.outcomeUnknown {
		outcome = "submitted, outcome unknown"
	}
	return fmt.Sprintf("accepting call %s (%s): %v", e.id, outcome, e.err)
}

// Unwrap returns the underlying error.
func (e *EnqueueError) Unwrap() error { return e.err }

// ID returns the ID that was assigned to the call, even if the call was not stored.
func (e *EnqueueError) ID() string { return e.id.String() }

// Code returns the class of the failure.
func (e *EnqueueError) Code() wire.Code { return e.code }

// Reason says whether a quota or the disk has refused the call, if the queue is full.
func (e *EnqueueError) Reason() wire.Reason { return e.reason }

// Limit identifies the limit that was reached if the queue is full.
func (e *EnqueueError) Limit() wire.QueueLimit { return e.limit }

// OutcomeUnknown reports whether the call was submitted and may have been committed. If it returns false, the
// call is certain not to be stored.
func (e *EnqueueError) OutcomeUnknown() bool { return e.outcomeUnknown }

// Enqueuer stores async calls whose body fits into a single queue operation (wire.Op). Uploader stores larger
// ones.
type Enqueuer struct {
	Queue Queue
	// Deliverer, if not nil, lets the queue return a call's first attempt in its response when the call need
	// not wait. This edge then makes the attempt at once.
	Deliverer *Deliverer
}

// Enqueue stores a call in the queue and returns its ID once the call is durable. It waits at most
// AcceptTimeout. Any error after the ID was generated is a *EnqueueError. If the idempotency key was already
// used for the same request, Enqueue stores nothing and returns the ID of the first call.
func (a Enqueuer) Enqueue(
	ctx context.Context, function string, request *wire.StoredRequest, opts storedrequest.CallOptions,
) (storedrequest.Receipt, error) {
	id := callid.New()
	refuse := func(code wire.Code, outcomeUnknown bool, err error) (storedrequest.Receipt, error) {
		return storedrequest.Receipt{}, &EnqueueError{id: id, code: code, outcomeUnknown: outcomeUnknown, err: err}
	}
	payload, err := proto.Marshal(request)
	if err != nil {
		return refuse(wire.Code_CODE_INVALID, false, fmt.Errorf("encoding the request: %w", err))
	}
	if len(payload) > wire.MaxPayload {
		return refuse(wire.Code_CODE_TOO_LARGE, false,
			fmt.Errorf("the request with its headers is %d bytes, over the limit of %d", len(payload), wire.MaxPayload))
	}
	accept := newAcceptOp(id, function, payload, opts)
	if opts.IdempotencyKey != "" {
		hash := storedrequest.Fingerprint(request)
		accept.IdempotencyKey = opts.IdempotencyKey
		accept.RequestHash = hash[:]
		accept.FormHash = storedrequest.FormFingerprint(request)
		accept.Caller = opts.Caller[:]
	}
	return a.submitAcceptOp(ctx, id, accept, opts.OrderingKey)
}

func newAcceptOp(id callid.ID, function string, payload []byte, opts storedrequest.CallOptions) *wire.Accept {
	return &wire.Accept{
		Id:           id[:],
		Function:     function,
		Payload:      payload,
		Size:         uint64(len(payload)),
		DelayMs:      ceilMilliseconds(opts.Delay),
		MaxAgeMs:     ceilMilliseconds(opts.MaxAge),
		KeepResultMs: ceilMilliseconds(opts.ResultTTL),
		// CallerKind selects the queue quota that the call counts against.
		CallerKind: opts.CallerKind,
		Workload:   opts.Workload,
		Attributes: []byte(opts.Attributes),
	}
}

// submitAcceptOp submits accept to the queue, and converts the outcome to a receipt or a *EnqueueError.
func (a Enqueuer) submitAcceptOp(
	ctx context.Context, id callid.ID, accept *wire.Accept, orderingKey uint64,
) (storedrequest.Receipt, error) {
	refuse := func(code wire.Code, outcomeUnknown bool, err error) (storedrequest.Receipt, error) {
		return storedrequest.Receipt{}, &EnqueueError{id: id, code: code, outcomeUnknown: outcomeUnknown, err: err}
	}
	// Only a call that is not delayed, and whose body was not uploaded in parts, can start at once.
	if a.Deliverer != nil && accept.GetParts() == 0 && accept.GetDelayMs() == 0 {
		// With a nonzero RunSession, this edge offers to make the call's first attempt itself.
		accept.RunSession = a.Deliverer.ExpectFirstAttempt(id)
	}
	if accept.GetRunSession() != 0 {
		// Keep waiting even if the caller disconnects. The response may assign the first attempt to this
		// edge, and if it went unread, the queue would need two heartbeats to notice that nobody makes that
		// attempt.
		ctx = a.Deliverer.acceptTimeoutContexts.contextWithTimeout(AcceptTimeout)
	} else {
		timeoutCtx, cancel := context.WithTimeout(ctx, AcceptTimeout)
		defer cancel()
		ctx = timeoutCtx
	}
	result, err := a.Queue.Do(ctx, wire.NewAcceptOp(accept, orderingKey))
	if session := accept.GetRunSession(); session != 0 {
		attempt := result.GetRun() // the first attempt, if the queue assigned it to this edge
		if attempt != nil {
			// The queue does not send back the payload that it has just received.
			attempt.Payload, attempt.Size = accept.GetPayload(), uint64(len(accept.GetPayload()))
		}
		a.Deliverer.StartOrCancelFirstAttempt(id, session, attempt)
	}
	switch {
	case errors.Is(err, queueclient.ErrFull):
		return refuse(wire.Code_CODE_FULL, false, err)
	case errors.Is(err, queueclient.ErrNotApplied):
		return refuse(wire.Code_CODE_UNAVAILABLE, false, err)
	case err != nil:
		// The call may have been committed, so it must not be reported as failed.
		return refuse(wire.Code_CODE_UNKNOWN, true, err)
	case result.GetDetail() == wire.DetailUnknownOp:
		return refuse(wire.Code_CODE_UNAVAILABLE, false, queueclient.ErrLeaderTooOld)
	}
	switch code := result.GetCode(); code {
	case wire.Code_CODE_OK:
		// After a repeated idempotency key, the result carries the ID of the original call.
		if originalID := result.GetId(); len(originalID) == len(id) && callid.ID(originalID) != id {
			return storedrequest.Receipt{ID: callid.ID(originalID).String(), IsDuplicate: true}, nil
		}
		return storedrequest.Receipt{ID: id.String()}, nil
	case wire.Code_CODE_CONFLICT, wire.Code_CODE_INVALID, wire.Code_CODE_TOO_LARGE, wire.Code_CODE_FULL,
		wire.Code_CODE_UNAVAILABLE, wire.Code_CODE_STALE:
		return storedrequest.Receipt{}, &EnqueueError{
			id:     id,
			code:   code,
			reason: result.GetReason(),
			limit:  result.GetLimit(),
			err:    fmt.Errorf("the queue returned %v: %s", code, result.GetDetail()),
		}
	default:
		return refuse(code, true, fmt.Errorf("the queue returned %v: %s", code, result.GetDetail()))
	}
}

// ceilMilliseconds converts d to milliseconds. It rounds up, so that a short duration does not become 0.
func ceilMilliseconds(d time.Duration) uint64 {
	return uint64((d + time.Millisecond - 1) / time.Millisecond)
}
