package rpc

import (
	"context"
	"errors"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/dataapi"
	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	kind "github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	"github.com/slimfaas/slimfaas/queue/internal/httpapi"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/data"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// ReadData answers a request of /data that changes nothing.
func (s *Server) ReadData(
	ctx context.Context, r *connect.Request[wire.DataRequest],
) (*connect.Response[wire.DataResponse], error) {
	answer, err := s.data.Read(ctx, r.Msg)
	if err != nil {
		return nil, s.failed(err)
	}
	return connect.NewResponse(answer), nil
}

// writeData proposes a write of /data, or refuses the write.
func (b *submission) writeData(ctx context.Context, r *wire.DataRequest, i int) error {
	if why := b.logFull(); why != "" {
		b.results[i] = &wire.OpResult{Code: wire.Code_CODE_INVALID, Data: diskFullResponse(why)}
		return nil
	}
	write, refusal, err := b.server.data.Prepare(r, func() error {
		if b.confirmed { // all writes of the batch have come before the first barrier
			return nil
		}
		b.confirmed = true
		return b.server.config.Node.ReadBarrier(ctx)
	})
	switch {
	case err != nil:
		return err
	case refusal != nil:
		b.results[i] = &wire.OpResult{Code: wire.Code_CODE_INVALID, Data: refusal}
	default:
		b.propose(write.Command, owner{first: i, count: 1, write: write})
	}
	return nil
}

// logFull returns Node.LogFull of a leader, once for each batch. A follower redirects instead, whatever its disk.
func (b *submission) logFull() string {
	if !b.askedLog {
		b.askedLog = true
		if why := b.server.config.Node.LogFull(); why != "" && b.server.config.Node.IsLeader() {
			b.whyLogFull = why
		}
	}
	return b.whyLogFull
}

// diskFullResponse refuses a write of /data at once. The edge would otherwise retry it and blame a missing majority.
func diskFullResponse(why string) *wire.DataResponse {
	w := httpapi.NewRecorder()
	data.WriteProblem(w, data.Unavailable(why+". Free or add disk space, then send the write again."))
	return &wire.DataResponse{Answer: w.Response}
}

// ReadFile sends the parts of a file.
func (s *Server) ReadFile(
	ctx context.Context, r *connect.Request[wire.ReadFileRequest], stream *connect.ServerStream[wire.ReadPayloadResponse],
) error {
	err := s.data.ReadFile(ctx, r.Msg, func(piece []byte) error {
		return stream.Send(&wire.ReadPayloadResponse{Data: piece})
	})
	switch {
	case err == nil:
		return nil
	case errors.Is(err, dataapi.ErrFileGone):
		return connect.NewError(connect.CodeNotFound, err)
	}
	return s.failed(err)
}

// LeadData removes data that is over, while this node leads.
func (s *Server) LeadData(ctx context.Context) { s.data.Lead(ctx) }

func (l leader) Data(m *fsm.Machine) data.Summary { return l.data.Summary(m) }

// ofFile proposes a command about the parts of a file.
func (b *submission) ofFile(i int, c raftcmd.Command, err error) {
	switch {
	case err != nil:
		b.refuse(i, 1, wire.Code_CODE_INVALID, err.Error())
	case b.server.config.Node.KindVersion(kind.Kind.Name) == 0: // the command would hold up the calls of its batch
		b.refuse(i, 1, wire.Code_CODE_INVALID, data.Older)
	default:
		b.propose(c, owner{first: i, count: 1})
	}
}
