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
	"github.com/slimfaas/slimfaas/shared/wire"
)

// putPart proposes one part of an upload: of a file, or of the body of a call that is accepted later.
func (su *submission) putPart(p *wire.PutPart, i int) {
	id, ok := su.parseID(p.GetId(), i, 1)
	if !ok {
		return
	}
	if n := len(p.GetData()); n == 0 || n > wire.PartSize {
		su.refuseOps(i, 1, wire.Code_CODE_INVALID, fmt.Sprintf("part has %d bytes, 1 to %d are allowed", n, wire.PartSize))
		return
	}
	if p.GetFile() {
		c, err := su.server.data.PutPart(p)
		su.proposeFileCommand(i, c, err)
		return
	}
	part := raftcmd.PutPart{
		ID: id, Session: p.GetSession(), Number: p.GetNumber(), Data: p.GetData(), MaxBytes: su.server.config.MaxUploadBytes,
		MaxUploads: maxUploads,
	}
	if c := &su.server.config; p.GetCallerKind() == wire.CallerKind_CALLER_KIND_OUTSIDE {
		// Apply the quota, or anonymous callers could block all uploads with bodies that they never finish.
		part.MaxBytes, part.MaxUploads = cmp.Or(c.quotaOf(part.MaxBytes), part.MaxBytes), cmp.Or(c.quotaOf(part.MaxUploads),
			part.MaxUploads)
	}
	su.addCommand(part, commandOrigin{first: i, count: 1})
}

func (su *submission) dropUpload(d *wire.DropUpload, i int) {
	id, ok := su.parseID(d.GetId(), i, 1)
	switch {
	case !ok:
	case d.GetFile():
		c, err := dataapi.DropUpload(d.GetId())
		su.proposeFileCommand(i, c, err)
	default:
		su.addCommand(raftcmd.DropUpload{ID: id}, commandOrigin{first: i, count: 1})
	}
}

var errAttemptNotRunning = connect.NewError(connect.CodeNotFound,
	errors.New("no try of this call with this fence is under way, or it has no body of its own"))

// ReadPayload streams the body of a running attempt. It reads a part only after sending the previous one, so
// only one is in memory however slow the function is. The stream fails when the attempt ends.
//
// No read barrier is needed: if the fence matches, this node has applied the attempt's grant, and a body
// never changes.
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
			fmt.Errorf("offset %d is behind the body's %d bytes", offset, body.Size))
	}
	skip := offset % uint64(body.PartSize)
	for n := uint32(offset / uint64(body.PartSize)); n < body.Parts; n++ {
		if ctx.Err() != nil {
			return connect.NewError(connect.CodeCanceled, ctx.Err())
		}
		data, err := s.config.Node.Part(body.Seq, n)
		if err != nil {
			if s.runningAttemptBody(id, r.Msg.GetFence()) == nil {
				return errAttemptNotRunning
			}
			s.config.Log.Error("reading a part of a stored body failed", "id", id.String(), "part", n, "err", err)
			return connect.NewError(connect.CodeInternal,
				errors.New("a part of the body cannot be read; the reason is in the log of this node"))
		}
		if skip >= uint64(len(data)) {
			return connect.NewError(connect.CodeInternal, fmt.Errorf("part %d has %d bytes, too few", n, len(data)))
		}
		if err := stream.Send(&wire.ReadPayloadResponse{Data: data[skip:]}); err != nil {
			return err
		}
		skip = 0
	}
	return nil
}

// runningAttemptBody returns the body of the call if the attempt with this fence is still running, and
// otherwise nil.
func (s *Server) runningAttemptBody(id raftcmd.ID, fence uint64) (body *fsm.Body) {
	s.config.Node.View(func(m *fsm.Machine) {
		if c, ok := m.Call(id); ok && c.State == fsm.Running && c.Fence == fence {
			body = c.Body
		}
	})
	return body
}
