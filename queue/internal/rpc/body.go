package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/dataapi"
	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// putPart stores one part of a body whose call is accepted later.
func (b *submission) putPart(p *wire.PutPart, i int) {
	id, ok := b.id(p.GetId(), i, 1)
	if !ok {
		return
	}
	if n := len(p.GetData()); n == 0 || n > wire.PartSize {
		b.refuse(i, 1, wire.Code_CODE_INVALID, fmt.Sprintf("part has %d bytes, 1 to %d are allowed", n, wire.PartSize))
		return
	}
	if p.GetFile() {
		c, err := b.server.data.PutPart(p)
		b.ofFile(i, c, err)
		return
	}
	part := raftcmd.PutPart{
		ID: id, Session: p.GetSession(), Number: p.GetNumber(), Data: p.GetData(), MaxBytes: b.server.config.MaxUploadBytes, MaxUploads: maxUploads,
	}
	if c := &b.server.config; p.GetCallerKind() == wire.CallerKind_CALLER_KIND_OUTSIDE {
		// Bodies that are nearly whole, and never quite, would else keep everybody's out. The rest is for functions and holders of keys.
		part.MaxBytes, part.MaxUploads = cmp.Or(c.share(part.MaxBytes), part.MaxBytes), cmp.Or(c.share(part.MaxUploads), part.MaxUploads)
	}
	b.propose(part, owner{first: i, count: 1})
}

func (b *submission) dropUpload(d *wire.DropUpload, i int) {
	id, ok := b.id(d.GetId(), i, 1)
	switch {
	case !ok:
	case d.GetFile():
		c, err := dataapi.DropUpload(d.GetId())
		b.ofFile(i, c, err)
	default:
		b.propose(raftcmd.DropUpload{ID: id}, owner{first: i, count: 1})
	}
}

var errMovedOn = connect.NewError(connect.CodeNotFound, errors.New("no try of this call with this fence is under way, or it has no body of its own"))

// ReadPayload sends a body part by part; the next is read when the one before is on its way, so that one is in memory however slow
// the function is. That the fence is the running attempt's is what makes the bytes the right ones: this node has applied its grant, and
// a body never changes. It ends when the attempt does.
func (s *Server) ReadPayload(
	ctx context.Context, r *connect.Request[wire.ReadPayloadRequest], stream *connect.ServerStream[wire.ReadPayloadResponse],
) error {
	id, err := oneCall(r.Msg.GetId())
	if err != nil {
		return err
	}
	if s.config.Node.Cluster().GetLeader() != s.config.Name {
		return s.NotLeader()
	}
	body := s.body(id, r.Msg.GetFence())
	if body == nil {
		return errMovedOn
	}
	offset := r.Msg.GetOffset()
	if offset >= body.Size {
		return connect.NewError(connect.CodeInvalidArgument, fmt.Errorf("offset %d is behind the body's %d bytes", offset, body.Size))
	}
	skip := offset % uint64(body.Part)
	for n := uint32(offset / uint64(body.Part)); n < body.Parts; n++ {
		if ctx.Err() != nil {
			return connect.NewError(connect.CodeCanceled, ctx.Err())
		}
		data, err := s.config.Node.Part(body.Seq, n)
		if err != nil {
			if s.body(id, r.Msg.GetFence()) == nil {
				return errMovedOn
			}
			s.config.Log.Error("a part of a body cannot be read", "id", id.String(), "part", n, "err", err)
			return connect.NewError(connect.CodeInternal, errors.New("a part of the body cannot be read; the reason is in the log of this node"))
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

// body that the attempt with this fence reads; nil: there is no such attempt any more.
func (s *Server) body(id raftcmd.ID, fence uint64) (body *fsm.Body) {
	s.config.Node.View(func(m *fsm.Machine) {
		if c, ok := m.Call(id); ok && c.State == fsm.Running && c.Fence == fence {
			body = c.Body
		}
	})
	return body
}
