package rpc

import (
	"context"
	"errors"
	"fmt"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/httpapi"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// This file has the RPCs that edges without Ask use for dead letters and lists of calls.

// ListCalls lists calls that have not ended, the oldest first.
func (s *Server) ListCalls(
	ctx context.Context, r *connect.Request[wire.ListCallsRequest],
) (*connect.Response[wire.ListCallsResponse], error) {
	selection, page, err := selectionOf(r.Msg)
	if err != nil {
		return nil, err
	}
	calls, err := leader{s}.Unfinished(ctx, selection, page)
	return respond(&wire.ListCallsResponse{Calls: calls, Code: codeOfPage(err)}, err)
}

// CancelCalls cancels the calls of a function that are queued or wait now.
func (s *Server) CancelCalls(
	ctx context.Context, r *connect.Request[wire.CancelCallsRequest],
) (*connect.Response[wire.CancelCallsResponse], error) {
	selection, page, err := selectionOf(r.Msg)
	if err != nil {
		return nil, err
	}
	count, err := leader{s}.Cancel(ctx, selection, page)
	return respond(&wire.CancelCallsResponse{Count: count, Code: codeOfPage(err)}, err)
}

// ListDead lists dead calls, newest first.
func (s *Server) ListDead(
	ctx context.Context, r *connect.Request[wire.ListDeadRequest],
) (*connect.Response[wire.ListDeadResponse], error) {
	after, err := anyCall(r.Msg.GetAfter())
	if err != nil {
		return nil, err
	}
	calls, err := leader{s}.Dead(ctx, r.Msg.GetFunction(), httpapi.Page{After: after, Limit: r.Msg.GetLimit()})
	return respond(&wire.ListDeadResponse{Calls: calls, Code: codeOfPage(err)}, err)
}

// Redrive puts dead calls back into the queue.
func (s *Server) Redrive(
	ctx context.Context, r *connect.Request[wire.RedriveRequest],
) (*connect.Response[wire.RedriveResponse], error) {
	id, err := anyCall(r.Msg.GetId())
	if err != nil {
		return nil, err
	}
	count, err := leader{s}.RedriveDead(ctx, r.Msg.GetFunction(), id)
	return respond(&wire.RedriveResponse{Count: count}, err)
}

// Purge forgets dead calls.
func (s *Server) Purge(
	ctx context.Context, r *connect.Request[wire.PurgeRequest],
) (*connect.Response[wire.PurgeResponse], error) {
	id, err := anyCall(r.Msg.GetId())
	if err != nil {
		return nil, err
	}
	count, err := leader{s}.PurgeDead(ctx, r.Msg.GetFunction(), id)
	return respond(&wire.PurgeResponse{Count: count}, err)
}

// selecting is a request that selects calls.
type selecting interface {
	GetFunction() string
	GetState() wire.CallState
	GetLimit() uint32
	GetAfter() []byte
}

func selectionOf(r selecting) (fsm.Selection, httpapi.Page, error) {
	after, err := anyCall(r.GetAfter())
	selection := fsm.Selection{Function: r.GetFunction()}
	switch state := r.GetState(); state {
	case wire.CallState_CALL_STATE_UNSPECIFIED:
	case wire.CallState_CALL_STATE_RUNNING, wire.CallState_CALL_STATE_AWAITING: // one and the same for people
		selection.States = []fsm.State{fsm.Running, fsm.Awaiting}
	case wire.CallState_CALL_STATE_QUEUED, wire.CallState_CALL_STATE_WAITING:
		selection.States = []fsm.State{fsm.State(state)} // the numbers are the same
	default:
		err = connect.NewError(connect.CodeInvalidArgument, fmt.Errorf("calls in state %v have ended", state))
	}
	return selection, httpapi.Page{After: after, Limit: r.GetLimit()}, err
}

// anyCall is a call, or with no bytes every call.
func anyCall(raw []byte) (raftcmd.ID, error) {
	if len(raw) == 0 {
		return raftcmd.ID{}, nil
	}
	return oneCall(raw)
}

func codeOfPage(err error) wire.Code {
	if errors.Is(err, httpapi.ErrAfterUnknown) {
		return wire.Code_CODE_NOT_FOUND
	}
	return wire.Code_CODE_OK
}

// respond with the answer, unless there is an error that its code does not tell.
func respond[T any](answer *T, err error) (*connect.Response[T], error) {
	if err != nil && !errors.Is(err, httpapi.ErrAfterUnknown) {
		return nil, err
	}
	return connect.NewResponse(answer), nil
}
