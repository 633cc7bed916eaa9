package queueclient

import (
	"context"
	"errors"
	"fmt"
	"io"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Errors returned by ReadLog, wrapped with the details.
var (
	// ErrNoLog means that the requested output never existed or is no longer kept.
	ErrNoLog = errors.New("there is no such output")
	// ErrLogRefused means that the scaler lacks permission to read the output. The details name the missing
	// permission.
	ErrLogRefused = errors.New("the scaler may not read this output")
	// ErrLogBusy means that too many logs are being read at once.
	ErrLogBusy = errors.New("too many logs are being read")
)

// ReadLog copies the output of a function or a job run to w. The request travels through a queue node to the leading
// scaler, which reads the output from the orchestrator. ReadLog tries the queue nodes in turn until one can reach that
// scaler. It returns when the log ends or ctx is done. If the request's time options cannot be applied, the error is a
// logquery.UnsupportedError.
func (c *Client) ReadLog(ctx context.Context, req *wire.ReadLogRequest, w io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.lifetimeCtx, cancel)()
	err := fmt.Errorf("no queue node is configured: %w", ErrNotApplied)
	for _, url := range c.options.Endpoints {
		var wroteOutput bool
		wroteOutput, err = c.node(url).readLog(ctx, req, w)
		var sentinel error
		switch connect.CodeOf(err) {
		case connect.CodeNotFound:
			sentinel = ErrNoLog
		case connect.CodeFailedPrecondition:
			sentinel = ErrLogRefused
		case connect.CodeResourceExhausted:
			sentinel = ErrLogBusy
		}
		var connectErr *connect.Error
		if sentinel != nil && errors.As(err, &connectErr) {
			return fmt.Errorf("%w: %s", sentinel, connectErr.Message())
		}
		if errors.As(err, &connectErr) && connectErr.Code() == connect.CodeInvalidArgument {
			return logquery.UnsupportedError(connectErr.Message())
		}
		if err == nil || wroteOutput || ctx.Err() != nil { // another node would repeat the output already written
			break
		}
	}
	return err
}

func (n *node) readLog(ctx context.Context, req *wire.ReadLogRequest, w io.Writer) (wroteOutput bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := n.logs.Read(ctx, connect.NewRequest(req))
	if err != nil {
		return false, err
	}
	defer func() {
		cancel() // Close would otherwise wait for the rest of a followed log
		_ = stream.Close()
	}()
	for stream.Receive() {
		wroteOutput = true
		logquery.ReportRunStarts(w, stream.Msg().GetRunStarts())
		if _, err := w.Write(stream.Msg().GetText()); err != nil {
			return true, fmt.Errorf("writing log output: %w", err)
		}
	}
	return wroteOutput, stream.Err()
}
