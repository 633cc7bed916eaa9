package rpc

import (
	"context"
	"errors"
	"fmt"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/httpapi"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// This file has the RPCs with which edges (the proxies) of older releases list and change async calls and
// dead letters (calls that failed permanently). Current edges instead wrap the operator's HTTP request in a
// single RPC, named Ask. The handlers of both call leaderAPI, which implements the operations.

// ListCalls lists unfinished calls, oldest first.
func (s *Server) ListCalls(
	ctx context.Context, r *connect.Request[wire.ListCallsRequest],
) (*connect.Response[wire.ListCallsResponse], error) {
	selection, page, err := parseSelection(r.Msg)
	if err != nil {
		return nil, err
	}
	calls, err := leaderAPI{s}.ListUnfinished(ctx, selection, page)
	return responseOrError(&wire.ListCallsResponse{Calls: calls, Code: cursorStatusCode(err)}, err)
}

// CancelCalls cancels the calls of a function that wait for their first attempt or for a retry.
func (s *Server) CancelCalls(
	ctx context.Context, r *connect.Request[wire.CancelCallsRequest],
) (*connect.Response[wire.CancelCallsResponse], error) {
	selection, page, err := parseSelection(r.Msg)
	if err != nil {
		return nil, err
	}
	count, err := leaderAPI{s}.CancelWaiting(ctx, selection, page)
	return responseOrError(&wire.CancelCallsResponse{Count: count, Code: cursorStatusCode(err)}, err)
}

// ListDead lists dead letters, newest first.
func (s *Server) ListDead(
	ctx context.Context, r *connect.Request[wire.ListDeadRequest],
) (*connect.Response[wire.ListDeadResponse], error) {
	cursorID, err := parseOptionalCallID(r.Msg.GetAfter())
	if err != nil {
		return nil, err
	}
	calls, err := leaderAPI{s}.ListDeadLetters(ctx, r.Msg.GetFunction(),
		httpapi.Page{After: cursorID, Limit: r.Msg.GetLimit()})
	return responseOrError(&wire.ListDeadResponse{Calls: calls, Code: cursorStatusCode(err)}, err)
}

// Redrive puts the dead letter with the given ID back into the queue, or all those of the function if the ID
// is empty.
func (s *Server) Redrive(
	ctx context.Context, r *connect.Request[wire.RedriveRequest],
) (*connect.Response[wire.RedriveResponse], error) {
	id, err := parseOptionalCallID(r.Msg.GetId())
	if err != nil {
		return nil, err
	}
	count, err := leaderAPI{s}.RedriveDead(ctx, r.Msg.GetFunction(), id)
	return responseOrError(&wire.RedriveResponse{Count: count}, err)
}

// Purge deletes the dead letter with the given ID, or all those of the function if the ID is empty.
func (s *Server) Purge(
	ctx context.Context, r *connect.Request[wire.PurgeRequest],
) (*connect.Response[wire.PurgeResponse], error) {
	id, err := parseOptionalCallID(r.Msg.GetId())
	if err != nil {
		return nil, err
	}
	count, err := leaderAPI{s}.PurgeDead(ctx, r.Msg.GetFunction(), id)
	return responseOrError(&wire.PurgeResponse{Count: count}, err)
}

// selectionRequest is a request that selects calls.
type selectionRequest interface {
	GetFunction() string
	GetState() wire.CallState
	GetLimit() uint32
	GetAfter() []byte
}

func parseSelection(r selectionRequest) (fsm.Selection, httpapi.Page, error) {
	cursorID, err := parseOptionalCallID(r.GetAfter())
	selection := fsm.Selection{Function: r.GetFunction()}
	switch state := r.GetState(); state {
	case wire.CallState_CALL_STATE_UNSPECIFIED:
	case wire.CallState_CALL_STATE_RUNNING, wire.CallState_CALL_STATE_AWAITING:
		// In the state AwaitingCallback, the function has responded with 202 and has yet to report the
		// result. Users see that state as running too.
		selection.States = []fsm.State{fsm.Running, fsm.AwaitingCallback}
	case wire.CallState_CALL_STATE_QUEUED, wire.CallState_CALL_STATE_WAITING:
		selection.States = []fsm.State{fsm.State(state)} // the enums have the same numbers; WAITING is fsm.Delayed
	default:
		err = connect.NewError(connect.CodeInvalidArgument, fmt.Errorf("calls in state %v are finished", state))
	}
	return selection, httpapi.Page{After: cursorID, Limit: r.GetLimit()}, err
}

// parseOptionalCallID is like parseCallID, but returns the zero ID for empty input.
func parseOptionalCallID(raw []byte) (raftcmd.ID, error) {
	if len(raw) == 0 {
		return raftcmd.ID{}, nil
	}
	return parseCallID(raw)
}

// cursorStatusCode returns CODE_NOT_FOUND if err means that the page cursor is unknown, and otherwise
// CODE_OK.
func cursorStatusCode(err error) wire.Code {
	if errors.Is(err, httpapi.ErrUnknownCursor) {
		return wire.Code_CODE_NOT_FOUND
	}
	return wire.Code_CODE_OK
}

// responseOrError returns msg unless err is a failure. An unknown page cursor does not count as a failure,
// because msg reports it in its Code field.
func responseOrError[T any](msg *T, err error) (*connect.Response[T], error) {
	if err != nil && !errors.Is(err, httpapi.ErrUnknownCursor) {
		return nil, err
	}
	return connect.NewResponse(msg), nil
}
