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
	// maxReaders of logs at one time: each holds a connection to the orchestrator.
	maxReaders = 100
	// maxLines is how far back one may begin to read.
	maxLines = 10_000
)

// Logs answers what functions and jobs have printed.
type Logs struct {
	printer orchestrator.Printer // nil: nothing of functions can be read here
	runner  orchestrator.Runner  // nil: no jobs run here
	readers chan struct{}
}

var _ wireconnect.LogServiceHandler = (*Logs)(nil)

// NewLogs reads from an orchestrator what that can tell.
func NewLogs(from orchestrator.Orchestrator) *Logs {
	printer, _ := from.(orchestrator.Printer)
	runner, _ := from.(orchestrator.Runner)
	return &Logs{printer: printer, runner: runner, readers: make(chan struct{}, maxReaders)}
}

// Read implements wireconnect.LogServiceHandler.
func (l *Logs) Read(ctx context.Context, request *connect.Request[wire.ReadLogRequest], stream *connect.ServerStream[wire.ReadLogResponse]) error {
	if serve.Role(ctx) != roleQueue {
		return connect.NewError(connect.CodePermissionDenied, errors.New("only queue nodes read logs from a scaler"))
	}
	select {
	case l.readers <- struct{}{}:
		defer func() { <-l.readers }()
	default:
		return connect.NewError(connect.CodeResourceExhausted, errors.New("too many logs are being read at this moment; try again later"))
	}
	what, out := request.Msg, sender{stream}
	lines := int(min(what.GetLines(), maxLines))
	err := orchestrator.ErrNotFound
	switch {
	case what.GetFunction() == "" && l.runner != nil:
		err = l.runner.Output(ctx, out, what.GetRun(), lines, what.GetFollow())
	case what.GetFunction() != "" && l.printer != nil:
		err = l.printer.ReplicaOutput(ctx, out, what.GetFunction(), what.GetReplica(), lines, what.GetFollow())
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

// sender sends each piece at once.
type sender struct {
	stream *connect.ServerStream[wire.ReadLogResponse]
}

var _ io.Writer = sender{}

func (s sender) Write(text []byte) (int, error) {
	if err := s.stream.Send(&wire.ReadLogResponse{Text: text}); err != nil {
		return 0, err
	}
	return len(text), nil
}
