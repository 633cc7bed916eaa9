package engine

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// CopyLogs copies a container's stdout and stderr to w.
func (e *Client) CopyLogs(
	ctx context.Context, w io.Writer, c *container.InspectResponse, options client.ContainerLogsOptions,
) error {
	options.ShowStdout = true
	options.ShowStderr = true
	stream, err := e.API().ContainerLogs(ctx, c.ID, options)
	if err != nil {
		return err
	}
	defer stream.Close()
	if c.Config.Tty {
		_, err = io.Copy(w, stream)
	} else {
		_, err = stdcopy.StdCopy(w, w, stream)
	}
	return err
}

// logReopenDelay is the wait before a followed log is reopened after the container has exited.
const logReopenDelay = 200 * time.Millisecond

// StreamLogs copies a container's output to w. With query.Follow, it keeps following it while mayWriteMore
// returns true. The engine closes the log each time the container exits, so StreamLogs reopens it.
func (e *Client) StreamLogs(
	ctx context.Context, w io.Writer, name string, query logquery.Options,
	mayWriteMore func(*container.InspectResponse) bool,
) error {
	options := client.ContainerLogsOptions{Tail: strconv.Itoa(query.TailLines), Timestamps: query.Timestamps}
	if !query.Since.IsZero() {
		options.Since = query.Since.Format(time.RFC3339Nano)
	}
	for {
		inspected, err := e.InspectContainer(ctx, name)
		if err != nil {
			return err
		}
		if inspected == nil {
			return fmt.Errorf("reading the output of %q: %w", name, agentapi.ErrUnknownFunction)
		}
		options.Follow = query.Follow && mayWriteMore(inspected)
		if err := e.CopyLogs(ctx, w, inspected, options); err != nil {
			return fmt.Errorf("reading the output of %s: %w", name, err)
		}
		if !options.Follow {
			return nil
		}
		options.Tail = "all"
		if now := time.Now(); now.After(query.Since) {
			options.Since = now.Format(time.RFC3339Nano)
		}
		if !notify.Sleep(ctx, logReopenDelay) {
			return ctx.Err()
		}
	}
}

// TailBuffer is a writer that keeps only the last bytes written to it, up to wire.MaxLocalRunOutputBytes, the size
// limit for a run's published output.
type TailBuffer []byte

func (b *TailBuffer) Write(p []byte) (int, error) {
	*b = append(*b, p...)
	if excess := len(*b) - wire.MaxLocalRunOutputBytes; excess > 0 {
		*b = append((*b)[:0], (*b)[excess:]...)
	}
	return len(p), nil
}
