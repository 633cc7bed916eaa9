package rpc

import (
	"context"
	"errors"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

// maxLogStreams limits concurrent log streams, each of which holds a connection to the orchestrator.
const maxLogStreams = 100

// LogService serves the output of replicas and job runs.
type LogService struct {
	replicaLogs orchestrator.OutputReader // nil if the orchestrator has no replica logs
	jobRunner   orchestrator.Runner       // nil if the orchestrator runs no jobs
	// streamSlots is a semaphore with one slot per open log stream.
	streamSlots chan struct{}
}

var _ wireconnect.LogServiceHandler = (*LogService)(nil)

// NewLogService returns a LogService that serves whichever logs the orchestrator supports.
func NewLogService(driver orchestrator.Orchestrator) *LogService {
	replicaLogs, _ := driver.(orchestrator.OutputReader)
	jobRunner, _ := driver.(orchestrator.Runner)
	return &LogService{replicaLogs: replicaLogs, jobRunner: jobRunner, streamSlots: make(chan struct{}, maxLogStreams)}
}

// Read implements wireconnect.LogServiceHandler.
func (l *LogService) Read(
	ctx context.Context, request *connect.Request[wire.ReadLogRequest], stream *connect.ServerStream[wire.ReadLogResponse],
) error {
	if callerRole := httpserver.CallerRole(ctx); callerRole != roleQueue {
		return connect.NewError(connect.CodePermissionDenied, errors.New("only queue nodes read logs from a scaler"))
	}
	select {
	case l.streamSlots <- struct{}{}:
		defer func() { <-l.streamSlots }()
	default:
		return connect.NewError(connect.CodeResourceExhausted,
			errors.New("too many logs are being read at this moment; try again later"))
	}
	msg, out := request.Msg, &streamWriter{stream: stream}
	options := logquery.FromRequest(msg)
	err := orchestrator.ErrNotFound
	switch {
	case msg.GetFunction() == "" && l.jobRunner != nil:
		err = l.jobRunner.CopyRunOutput(ctx, out, msg.GetRun(), options)
	case msg.GetFunction() != "" && l.replicaLogs != nil:
		err = l.replicaLogs.CopyReplicaOutput(ctx, out, msg.GetFunction(), msg.GetReplica(), options)
	}
	switch {
	case err == nil:
		return nil
	case errors.As(err, new(logquery.UnsupportedError)):
		return connect.NewError(connect.CodeInvalidArgument, err)
	case errors.Is(err, orchestrator.ErrNotFound):
		return connect.NewError(connect.CodeNotFound, err)
	case errors.Is(err, orchestrator.ErrRefused):
		return connect.NewError(connect.CodeFailedPrecondition, err)
	}
	return connect.NewError(connect.CodeUnavailable, err)
}

// streamWriter sends each write as one message, without buffering.
type streamWriter struct {
	stream    *connect.ServerStream[wire.ReadLogResponse]
	runStarts *wire.RunStarts // for the next message
}

var _ logquery.RunStartsWriter = (*streamWriter)(nil)

func (s *streamWriter) SetRunStarts(starts *wire.RunStarts) { s.runStarts = starts }

func (s *streamWriter) Write(text []byte) (int, error) {
	message := &wire.ReadLogResponse{Text: text, RunStarts: s.runStarts}
	s.runStarts = nil
	if err := s.stream.Send(message); err != nil {
		return 0, err
	}
	return len(text), nil
}
