package rpc

import (
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/dispatch"
	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// GetCall returns one call. If the request has a wait time, it responds when the call has finished or the
// time is up.
func (s *Server) GetCall(
	ctx context.Context, r *connect.Request[wire.GetCallRequest],
) (*connect.Response[wire.GetCallResponse], error) {
	if len(r.Msg.GetId()) != len(raftcmd.ID{}) {
		return nil, connect.NewError(connect.CodeInvalidArgument, errors.New("id must have 16 bytes"))
	}
	id := raftcmd.ID(r.Msg.GetId())
	var call fsm.Call
	var exists bool
	err := s.longPoll(ctx, id, r.Msg.GetWaitMs(), func() (finished bool, err error) {
		call, exists, err = s.lookupCall(ctx, id)
		return !exists || call.FinishedUnixMs != 0, err
	})
	if err != nil {
		return nil, err
	}
	if !exists {
		return connect.NewResponse(&wire.GetCallResponse{}), nil
	}
	resp := &wire.GetCallResponse{Call: s.toWireCall(call)}
	resp.Call.Attributes = []byte(call.Attributes)
	if r.Msg.GetWithRequest() {
		resp.Request = s.loadRequest(call)
		resp.Call.OrderingKey = orderingKeyText(call, resp.GetRequest())
		resp.Call.LastResponse, _ = s.loadLastResponse(call)
	}
	return connect.NewResponse(resp), nil
}

// loadRequest returns the stored request of a call, or nil if it is no longer stored.
func (s *Server) loadRequest(c fsm.Call) []byte {
	if c.FinishedUnixMs != 0 && c.State != fsm.Dead {
		return nil
	}
	payload, err := s.config.Node.Payload(c.PayloadSeq())
	if err != nil { // the call has just finished
		s.config.Log.Debug("stored request not available", "id", c.ID.String(), "err", err)
		return nil
	}
	return payload
}

const (
	// requestPreviewBytes is how much of each request a list includes: enough for the method and most paths.
	requestPreviewBytes = 2 << 10
	// maxListReadBytes limits the total size of the stored requests that are read to build the previews of
	// one list. Once it is reached, the remaining calls are listed without a preview.
	maxListReadBytes = 32 << 20
)

// toWireCallsWithPreview converts calls for a list, each with a preview of its request.
func (s *Server) toWireCallsWithPreview(calls []fsm.Call) []*wire.Call {
	wireCalls := make([]*wire.Call, len(calls))
	remainingBytes := maxListReadBytes
	for i, c := range calls {
		wireCalls[i] = s.toWireCall(c)
		remainingBytes -= int(c.PayloadSize)
		if remainingBytes >= 0 {
			request := s.loadRequest(c)
			wireCalls[i].RequestPrefix = request[:min(len(request), requestPreviewBytes)]
			wireCalls[i].OrderingKey = orderingKeyText(c, request)
			text, bytesRead := s.loadLastResponse(c)
			wireCalls[i].LastResponse = text
			remainingBytes -= bytesRead
		}
	}
	return wireCalls
}

// lookupCall returns the call as of the latest commit. It first waits for a read barrier, which fails unless
// this node is still the Raft leader. ok is false if there is no such call.
func (s *Server) lookupCall(ctx context.Context, id raftcmd.ID) (c fsm.Call, ok bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := s.config.Node.ReadBarrier(ctx); err != nil {
		return c, false, err
	}
	s.config.Node.View(func(m *fsm.Machine) { c, ok = m.Call(id) })
	return c, ok, nil
}

func (s *Server) toWireCall(c fsm.Call) *wire.Call {
	var spec *function.Specification
	if e, ok := s.config.Names.Lookup(c.Function); ok {
		spec = e.Spec
	}
	size := uint64(c.PayloadSize)
	// A large request body is uploaded in parts, and does not count towards PayloadSize.
	if c.Body != nil {
		size += c.Body.Size
	}
	delivery, _ := stream.DeliveryOf(c)
	return &wire.Call{
		Id:              c.ID[:],
		Function:        s.config.Names.PublicName(c.Function),
		State:           wire.CallState(c.State),
		Tries:           c.Attempts,
		MaxTries:        dispatch.AttemptLimit(&c, spec),
		EnqueuedUnixMs:  c.EnqueuedUnixMs,
		StartedUnixMs:   c.StartedUnixMs,
		NextTryUnixMs:   c.NextAttemptUnixMs,
		FinishedUnixMs:  c.FinishedUnixMs,
		LastStatus:      c.LastStatus,
		LastError:       c.LastError,
		Size:            size,
		Replica:         c.Replica,
		Stream:          delivery.Stream,
		StreamMessageId: delivery.MessageID,
		BlockedBy:       s.blockerOf(c),
	}
}

// GetResult returns a call, with the function's response if that is stored.
func (s *Server) GetResult(
	ctx context.Context, r *connect.Request[wire.GetResultRequest],
) (*connect.Response[wire.GetResultResponse], error) {
	id, err := parseCallID(r.Msg.GetId())
	if err != nil {
		return nil, err
	}
	call, ok, err := s.lookupCall(ctx, id)
	switch {
	case err != nil:
		return nil, s.toRPCError(err)
	case !ok:
		return connect.NewResponse(&wire.GetResultResponse{}), nil
	}
	resp := &wire.GetResultResponse{Call: s.toWireCall(call)}
	resp.Call.Attributes = []byte(call.Attributes)
	if call.FinishedUnixMs == 0 || call.ResponseSeq == 0 || call.ResponseExpiresUnixMs <= time.Now().UnixMilli() {
		return connect.NewResponse(resp), nil
	}
	resp.Answer, err = s.config.Node.Payload(call.ResponseSeq)
	if errors.Is(err, statestore.ErrLost) {
		return nil, connect.NewError(connect.CodeDataLoss, statestore.ErrLost)
	}
	if err != nil {
		var current fsm.Call
		s.config.Node.View(func(m *fsm.Machine) { current, _ = m.Call(id) })
		if current.ResponseSeq == call.ResponseSeq {
			// the response has not expired in the meantime, so this is a real failure
			s.config.Log.Error("reading a stored response failed", "id", id.String(), "err", err)
			return nil, connect.NewError(connect.CodeInternal, errors.New("the stored response cannot be read"))
		}
	}
	return connect.NewResponse(resp), nil
}

func parseCallID(raw []byte) (raftcmd.ID, error) {
	if len(raw) != len(raftcmd.ID{}) {
		return raftcmd.ID{}, connect.NewError(connect.CodeInvalidArgument, errors.New("id must have 16 bytes"))
	}
	return raftcmd.ID(raw), nil
}
