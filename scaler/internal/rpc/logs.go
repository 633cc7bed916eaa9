package rpc

import (
	"context"
	"errors"
	"io"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

const (
	// maxReaders limits concurrent log streams, each of which holds a connection to the orchestrator.
	maxReaders = 100
	// maxLines limits how many past lines a reader may request.
	maxLines = 10_000
)

// Logs serves the output of replicas and job runs.
type Logs struct {
	printer orchestrator.OutputReader // nil if the orchestrator has no replica logs
	runner  orchestrator.Runner       // nil if the orchestrator runs no jobs
	readers chan struct{}
}

var _ wireconnect.LogServiceHandler = (*Logs)(nil)

// NewLogs returns a Logs that serves whichever logs the orchestrator supports.
func NewLogs(from orchestrator.Orchestrator) *Logs {
	printer, _ := from.(orchestrator.OutputReader)
	runner, _ := from.(orchestrator.Runner)
	return &Logs{printer: printer, runner: runner, readers: make(chan struct{}, maxReaders)}
}

// Read implements wireconnect.LogServiceHandler.
func (l *Logs) Read(
	ctx context.Context, request *connect.Request[wire.ReadLogRequest], stream *connect.ServerStream[wire.ReadLogResponse],
) error {
	if serve.Role(ctx) != roleQueue {
		return connect.NewError(connect.CodePermissionDenied, errors.New("only queue nodes read logs from a scaler"))
	}
	select {
	case l.readers <- struct{}{}:
		defer func() { <-l.readers }()
	default:
		return connect.NewError(connect.CodeResourceExhausted,
			errors.New("too many logs are being read at this moment; try again later"))
	}
	msg, out := request.Msg, streamWriter{stream}
	lines := int(min(msg.GetLines(), maxLines))
	err := orchestrator.ErrNotFound
	switch {
	case msg.GetFunction() == "" && l.runner != nil:
		err = l.runner.Output(ctx, out, msg.GetRun(), lines, msg.GetFollow())
	case msg.GetFunction() != "" && l.printer != nil:
		err = l.printer.ReplicaOutput(ctx, out, msg.GetFunction(), msg.GetReplica(), lines, msg.GetFollow())
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, orchestrator.ErrNotFound):
		return connect.NewError(connect.CodeNotFound, err)
	case errors.Is(err, orchestrator.ErrRefused):
		return connect.NewError(connect.CodeFailedPrecondition, err)
	}
	return connect.NewError(connect.CodeUnavailable, err)
}

// streamWriter sends each write as one message, without buffering.
type streamWriter struct {
	stream *connect.ServerStream[wire.ReadLogResponse]
}

var _ io.Writer = streamWriter{}

func (s streamWriter) Write(text []byte) (int, error) {
	if err := s.stream.Send(&wire.ReadLogResponse{Text: text}); err != nil {
		return 0, err
	}
	return len(text), nil
}
