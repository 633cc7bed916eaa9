// Package async is the edge's part of async calls: it hands new calls to the queue, and delivers those that the queue's leader
// assigns to this edge. A call counts as taken when the queue says that it is durable. Deliveries and their results travel
// over one stream to the leader.
package async

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/shared/callid"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// AcceptWithin is how long the queue may take to accept a call. After that the caller gets an answer anyway.
const AcceptWithin = 5 * time.Second

// Do hands one operation to the leader of the queue. queueclient.Client implements it.
type Do func(context.Context, *wire.Op) (*wire.OpResult, error)

// RefusedError means that the queue has not said yes to a call.
type RefusedError struct {
	id      callid.ID
	code    wire.Code
	reason  wire.Reason
	unknown bool
	err     error
}

func (e *RefusedError) Error() string {
	outcome := "nothing was handed over"
	if e.unknown {
		outcome = "handed over, outcome unknown"
	}
	return fmt.Sprintf("accepting call %s (%s): %v", e.id, outcome, e.err)
}

// Unwrap gives the reason.
func (e *RefusedError) Unwrap() error { return e.err }

// ID is the id of the call, even if the call does not exist.
func (e *RefusedError) ID() string { return e.id.String() }

// Code says why.
func (e *RefusedError) Code() wire.Code { return e.code }

// Reason says more if the queue is full.
func (e *RefusedError) Reason() wire.Reason { return e.reason }

// Unknown says that the call was handed over, and may have been committed. Otherwise the call does not exist.
func (e *RefusedError) Unknown() bool { return e.unknown }

// Accepter hands calls to the queue.
type Accepter struct {
	Do Do
	// Runs delivers calls. If a call need not wait, its first attempt comes with the answer to the accept. nil: it never
	// does.
	Runs *Deliverer
}

// Accept stores a call in the queue, and returns its id when the call is durable, after AcceptWithin at the latest. The
// error is a *RefusedError if the call got as far as an id. If the idempotency key was used for the same request
// before, the id is that of the first call, and nothing is stored.
func (a Accepter) Accept(ctx context.Context, function string, request *wire.StoredRequest, o message.CallOptions) (string, error) {
	id, err := callid.New()
	if err != nil {
		return "", err
	}
	refuse := func(code wire.Code, unknown bool, err error) (string, error) {
		return "", &RefusedError{id: id, code: code, unknown: unknown, err: err}
	}
	payload, err := proto.Marshal(request)
	if err != nil {
		return refuse(wire.Code_CODE_INVALID, false, fmt.Errorf("encoding the request: %w", err))
	}
	if len(payload) > wire.MaxPayload {
		return refuse(wire.Code_CODE_TOO_LARGE, false, fmt.Errorf("the request with its headers takes %d bytes of at most %d", len(payload), wire.MaxPayload))
	}
	accept := acceptOf(id, function, payload, o)
	if o.Key != "" {
		hash := message.Fingerprint(request)
		accept.IdempotencyKey, accept.RequestHash, accept.Caller = o.Key, hash[:], o.Caller[:]
	}
	return a.handOver(ctx, id, accept)
}

func acceptOf(id callid.ID, function string, payload []byte, o message.CallOptions) *wire.Accept {
	return &wire.Accept{
		Id: id[:], Function: function, Payload: payload, Size: uint64(len(payload)),
		DelayMs: milliseconds(o.Delay), MaxAgeMs: milliseconds(o.MaxAge), KeepResultMs: milliseconds(o.KeepResult),
		CallerKind: o.From, Workload: o.Workload,
	}
}

// handOver gives the accept to the queue, and says what became of it.
func (a Accepter) handOver(ctx context.Context, id callid.ID, accept *wire.Accept) (string, error) {
	refuse := func(code wire.Code, unknown bool, err error) (string, error) {
		return "", &RefusedError{id: id, code: code, unknown: unknown, err: err}
	}
	if a.Runs != nil && accept.GetParts() == 0 && accept.GetDelayMs() == 0 {
		accept.RunSession = a.Runs.Expect(id)
	}
	if accept.GetRunSession() != 0 {
		// This goes on when the caller leaves. If nobody waited for the answer, an attempt in it would be late by two
		// heartbeats.
		ctx = a.Runs.accepts.within(AcceptWithin)
	} else {
		bounded, cancel := context.WithTimeout(ctx, AcceptWithin)
		defer cancel()
		ctx = bounded
	}
	result, err := a.Do(ctx, &wire.Op{Op: &wire.Op_Accept{Accept: accept}})
	if session := accept.GetRunSession(); session != 0 {
		attempt := result.GetRun()
		if attempt != nil {
			attempt.Payload, attempt.Size = accept.GetPayload(), uint64(len(accept.GetPayload()))
		}
		a.Runs.Expected(id, session, attempt)
	}
	switch {
	case errors.Is(err, queueclient.ErrFull):
		return refuse(wire.Code_CODE_FULL, false, err)
	case errors.Is(err, queueclient.ErrNotHandedOver):
		return refuse(wire.Code_CODE_UNAVAILABLE, false, err)
	case err != nil:
		// If nobody knows whether the call was committed, it must not be called a failure.
		return refuse(wire.Code_CODE_UNKNOWN, true, err)
	}
	switch code := result.GetCode(); code {
	case wire.Code_CODE_OK:
		if first := result.GetId(); len(first) == len(id) {
			id = callid.ID(first)
		}
		return id.String(), nil
	case wire.Code_CODE_CONFLICT, wire.Code_CODE_INVALID, wire.Code_CODE_TOO_LARGE, wire.Code_CODE_FULL, wire.Code_CODE_UNAVAILABLE:
		return "", &RefusedError{id: id, code: code, reason: result.GetReason(), err: fmt.Errorf("the queue answered %v: %s", code, result.GetDetail())}
	default:
		return refuse(code, true, fmt.Errorf("the queue answered %v: %s", code, result.GetDetail()))
	}
}

// milliseconds rounds up, so that a short time does not become 0.
func milliseconds(d time.Duration) uint64 {
	return uint64((d + time.Millisecond - 1) / time.Millisecond)
}
