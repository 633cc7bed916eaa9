package rpc

import (
	"context"
	"errors"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/dataapi"
	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
	"github.com/slimfaas/slimfaas/shared/api/data"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// ReadData serves a read-only request of the /data API, the HTTP API for stored values and files. An edge forwards the
// request, and relays the HTTP response in DataResponse.Answer to its client.
func (s *Server) ReadData(
	ctx context.Context, r *connect.Request[wire.DataRequest],
) (*connect.Response[wire.DataResponse], error) {
	resp, err := s.data.Read(ctx, r.Msg)
	if err != nil {
		return nil, s.toRPCError(err)
	}
	return connect.NewResponse(resp), nil
}

// readData serves a read of a value within a Submit request. It leaves the result without data if the value is large,
// or the batch's response has become so: the edge then reads it with ReadData, where it holds up no other read.
func (su *submission) readData(ctx context.Context, r *wire.DataRequest, opIndex int) error {
	if !r.IsValueRead() {
		su.refuseOps(opIndex, 1, wire.Code_CODE_INVALID, "a batch can read only values, and without a wait")
		return nil
	}
	maxBytes := min(wire.MaxBatchedValueBytes, max(wire.MaxBatchBytes-su.readBytes, 0))
	response, err := su.server.data.ReadValue(ctx, r, uint64(maxBytes), func() error { return su.readBarrier(ctx) })
	switch {
	case errors.Is(err, dataapi.ErrValueTooLarge):
		su.refuseOps(opIndex, 1, wire.Code_CODE_TOO_LARGE, "")
	case err != nil:
		return err
	default:
		su.readBytes += len(response.GetAnswer().GetBody())
		su.results[opIndex] = &wire.OpResult{
			Code: wire.Code_CODE_OK,
			Data: response,
		}
	}
	return nil
}

// readBarrier calls Node.ReadBarrier once for the whole request. That is enough, because all its operations had
// arrived before the barrier began.
func (su *submission) readBarrier(ctx context.Context) error {
	if su.readBarrierDone {
		return nil
	}
	err := su.server.config.Node.ReadBarrier(ctx)
	su.readBarrierDone = err == nil
	return err
}

// addDataWrite adds a write of the /data API to the batch of Raft commands that su, one Submit request, is
// building, or refuses it. opIndex is the position of the write among the request's operations.
func (su *submission) addDataWrite(ctx context.Context, r *wire.DataRequest, opIndex int) error {
	r.IdempotencyKey = su.server.namespaces.ScopeKey(r.GetNamespace(), r.GetIdempotencyKey())
	// PrepareWrite returns either the write or the HTTP response that refuses it. If it needs up-to-date state to
	// validate the write, it runs the callback, whose read barrier waits until all committed entries are
	// applied.
	write, refusal, err := su.server.data.PrepareWrite(r, func() error { return su.readBarrier(ctx) })
	switch {
	case err != nil:
		return err
	case refusal != nil:
		su.results[opIndex] = &wire.OpResult{Code: wire.Code_CODE_INVALID, Data: refusal}
	default:
		// commandOrigin maps the command's result back to the operation.
		su.addCommand(write.Command, commandOrigin{firstOp: opIndex, opCount: 1, dataWrite: write})
	}
	return nil
}

// ReadFile streams the content of a file.
func (s *Server) ReadFile(
	ctx context.Context, r *connect.Request[wire.ReadFileRequest], stream *connect.ServerStream[wire.ReadPayloadResponse],
) error {
	err := s.data.ReadFile(ctx, r.Msg, func(chunk []byte) error {
		return stream.Send(&wire.ReadPayloadResponse{Data: chunk})
	})
	switch {
	case err == nil:
		return nil
	case errors.Is(err, statestore.ErrLost):
		return connect.NewError(connect.CodeDataLoss, statestore.ErrLost)
	case errors.Is(err, dataapi.ErrFileGone):
		return connect.NewError(connect.CodeNotFound, err)
	}
	return s.toRPCError(err)
}

// RunDataSweeper removes expired data until ctx is canceled. It must run while this node is the leader.
func (s *Server) RunDataSweeper(ctx context.Context) { s.data.RunSweeper(ctx) }

// DataSummary implements httpapi.Queue. It summarizes the stored values and files.
func (l leaderAPI) DataSummary(m *fsm.Machine) data.Summary { return l.data.Summary(m) }

// addFileCommand adds c, a command of a file upload, to the batch. err is the error from building c: if it is
// not nil, the operation is refused instead.
func (su *submission) addFileCommand(opIndex int, c raftcmd.Command, err error) {
	if err != nil {
		su.refuseOps(opIndex, 1, wire.Code_CODE_INVALID, err.Error())
		return
	}
	su.addCommand(c, commandOrigin{firstOp: opIndex, opCount: 1})
}
