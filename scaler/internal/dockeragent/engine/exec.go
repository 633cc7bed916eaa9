package engine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const execPollInterval = 10 * time.Millisecond

// ExecCommand runs a command in a container, with the container's user, environment and working directory. It
// returns the tail of the output and the exit code.
func (e *Client) ExecCommand(
	ctx context.Context, id string, options client.ExecCreateOptions,
) (output string, exitCode int, err error) {
	options.AttachStdout = true
	options.AttachStderr = true
	created, err := e.API().ExecCreate(ctx, id, options)
	if err != nil {
		return "", 0, fmt.Errorf("preparing a command in container %s: %w", ShortID(id), err)
	}
	stream, err := e.API().ExecAttach(ctx, created.ID, client.ExecAttachOptions{})
	if err != nil {
		return "", 0, fmt.Errorf("starting a command in container %s: %w", ShortID(id), err)
	}
	defer stream.Close()
	defer context.AfterFunc(ctx, func() { _ = stream.Conn.SetDeadline(time.Now()) })()
	var tail TailBuffer
	if _, err := stdcopy.StdCopy(&tail, &tail, stream.Reader); err != nil && !errors.Is(err, io.EOF) {
		return "", 0, fmt.Errorf("reading from a command in container %s: %w", ShortID(id), err)
	}
	for { // the engine may record the exit after the stream has ended
		execState, err := e.API().ExecInspect(ctx, created.ID, client.ExecInspectOptions{})
		if err != nil {
			return "", 0, fmt.Errorf("reading the exit code of a command in container %s: %w", ShortID(id), err)
		}
		if !execState.Running {
			return string(tail), execState.ExitCode, nil
		}
		if !notify.Sleep(ctx, execPollInterval) {
			return "", 0, ctx.Err()
		}
	}
}
