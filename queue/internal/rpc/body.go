package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/dataapi"
	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// addPutPart adds the command that stores one part of an upload to the Raft batch of a Submit request.
// opIndex is the position of p among the request's operations. The upload is either a file of the /data API,
// or the large body of a call that is submitted once all parts are stored.
func (su *submission) addPutPart(p *wire.PutPart, opIndex int) {
	// If the ID is malformed, parseID refuses this operation. Here and below, 1 is the number of operations
	// to refuse, starting at opIndex.
	id, ok := su.parseID(p.GetId(), opIndex, 1)
	if !ok {
		return
	}
	if n := len(p.GetData()); n == 0 || n > wire.PartSize {
		su.refuseOps(opIndex, 1, wire.Code_CODE_INVALID,
			fmt.Sprintf("part has %d bytes, 1 to %d are allowed", n, wire.PartSize))
		return
	}
	if p.GetFile() {
		c, err := su.server.data.PutPartCommand(p)
		su.addFileCommand(opIndex, c, err)
		return
	}
	// At the first level, a body is still read, because it may repeat a stored call. Beyond it, bodies would
	// take the space that the queue needs to drain.
	if su.server.config.Node.DiskStatus().Level >= disk.LevelTransferLeadership && su.refuseIfDiskFull(id, opIndex, 1) {
		return
	}
	part := raftcmd.PutPart{
		ID:         id,
		Session:    p.GetSession(),
		Number:     p.GetNumber(),
		Data:       p.GetData(),
		MaxBytes:   su.server.config.MaxUploadBytes,
		MaxUploads: maxUploads,
	}
	if c := &su.server.config; p.GetCallerKind() == wire.CallerKind_CALLER_KIND_OUTSIDE {
		// External callers without an API key get only a share of each limit. Otherwise they could block all
		// uploads with bodies that they never finish. quotaOf returns 0 if no quota applies, and the full
		// limit then stays.
		part.MaxBytes, part.MaxUploads = cmp.Or(c.quotaOf(part.MaxBytes), part.MaxBytes), cmp.Or(c.quotaOf(part.MaxUploads),
			part.MaxUploads)
	}
	su.addCommand(part, commandOrigin{firstOp: opIndex, opCount: 1})
}

func (su *submission) addDropUpload(d *wire.DropUpload, opIndex int) {
	id, ok := su.parseID(d.GetId(), opIndex, 1)
	switch {
	case !ok:
	case d.GetFile():
		c, err := dataapi.DropUploadCommand(d.GetId())
		su.addFileCommand(opIndex, c, err)
	default:
		su.addCommand(raftcmd.DropUpload{ID: id}, commandOrigin{firstOp: opIndex, opCount: 1})
	}
}

var errAttemptNotRunning = connect.NewError(connect.CodeNotFound,
	errors.New("the call has no running attempt with this fencing token, or no separately stored body"))

// ReadPayload streams the request body of a running attempt. It reads a part only after sending the previous
// one, so only one part is in memory however slowly the function receives it. If the attempt ends and the
// body is deleted meanwhile, the stream fails.
//
// Stale state cannot produce a wrong body, so the node does not ask the others to confirm that it still leads. The
// request names the attempt by its fence. If the fence matches, this node has applied the start of the attempt, and a
// body never changes.
func (s *Server) ReadPayload(
	ctx context.Context, r *connect.Request[wire.ReadPayloadRequest],
	stream *connect.ServerStream[wire.ReadPayloadResponse],
) error {
	id, err := parseCallID(r.Msg.GetId())
	if err != nil {
		return err
	}
	if s.config.Node.Cluster().GetLeader() != s.config.Name {
		return s.NotLeader()
	}
	body := s.runningAttemptBody(id, r.Msg.GetFence())
	if body == nil {
		return errAttemptNotRunning
	}
	offset := r.Msg.GetOffset()
	if offset >= body.Size {
		return connect.NewError(connect.CodeInvalidArgument,
			fmt.Errorf("offset %d is beyond the body's %d bytes", offset, body.Size))
	}
	offsetInPart := offset % uint64(body.PartSize)
	for n := uint32(offset / uint64(body.PartSize)); n < body.Parts; n++ {
		if ctx.Err() != nil {
			return connect.NewError(connect.CodeCanceled, ctx.Err())
		}
		data, err := s.config.Node.BodyPart(body.Seq, n)
		if errors.Is(err, statestore.ErrLost) {
			return connect.NewError(connect.CodeDataLoss, statestore.ErrLost)
		}
		if err != nil {
			if s.runningAttemptBody(id, r.Msg.GetFence()) == nil {
				return errAttemptNotRunning
			}
			s.config.Log.Error("reading a part of a stored body failed", "id", id.String(), "part", n, "err", err)
			return connect.NewError(connect.CodeInternal,
				errors.New("a part of the body cannot be read; check this node's log"))
		}
		if offsetInPart >= uint64(len(data)) {
			return connect.NewError(connect.CodeInternal, fmt.Errorf("part %d is too short (%d bytes)", n, len(data)))
		}
		if err := stream.Send(&wire.ReadPayloadResponse{Data: data[offsetInPart:]}); err != nil {
			return err
		}
		offsetInPart = 0
		wire.RecyclePart(data)
	}
	return nil
}

// runningAttemptBody returns the body of the call if the attempt with this fence is still running. It returns
// nil if it is not, or if the call has no body that was uploaded in parts.
func (s *Server) runningAttemptBody(id raftcmd.ID, fence uint64) (body *fsm.Body) {
	s.config.Node.View(func(m *fsm.Machine) {
		if c, ok := m.Call(id); ok && c.State == fsm.Running && c.Fence == fence {
			body = c.Body
		}
	})
	return body
}
