package dockeragent

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/printable"
)

// Paces of a health check that is a command. The engine runs the first one after its whole interval; here it runs as
// soon as the container does. Each time costs the engine a process, so the pauses grow with the time that has passed: a
// function waits for at most a tenth of its start.
const (
	checkEarly   = 50 * time.Millisecond
	checkTenth   = 10
	checkWithin  = 30 * time.Second // the engine's own, for a check that does not say
	killWithin   = 5 * time.Second
	checksAtOnce = 8 // of all containers
	stillRuns    = 10 * time.Millisecond
)

// command is a health check that only a process in the container can carry out.
type command struct {
	argv   []string
	within time.Duration
}

// commandOf is a container's health check as the engine runs it; without argv there is none.
func commandOf(c *container.Config) (check command) {
	if c.Healthcheck == nil || len(c.Healthcheck.Test) < 2 {
		return check
	}
	check.within = cmp.Or(c.Healthcheck.Timeout, checkWithin)
	switch words := c.Healthcheck.Test[1:]; c.Healthcheck.Test[0] {
	case "CMD":
		check.argv = words
	case "CMD-SHELL":
		shell := c.Shell
		if len(shell) == 0 {
			shell = []string{"/bin/sh", "-c"}
		}
		check.argv = slices.Concat(shell, words)
	}
	return check
}

// pauseAfter is the pause before the next check of a container that has been asked for so long. every is the engine's
// own interval.
func pauseAfter(asked, every time.Duration) time.Duration {
	return min(max(asked/checkTenth, checkEarly), every)
}

// check runs the health check of a starting container until it passes. Whoever has the engine's own word first ends
// ctx.
func (d *Driver) check(ctx context.Context, w *workload, r *readiness, f *facts) {
	for began := time.Now(); ; {
		select {
		case d.checks <- struct{}{}:
		case <-ctx.Done():
			return
		}
		said, err := d.engine.check(ctx, f.plan.ID, f.command)
		<-d.checks
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			d.answered(ctx, w, r, f)
			return
		case errors.Is(err, errLeft), errdefs.IsPermissionDenied(err), errdefs.IsUnauthorized(err),
			errdefs.IsNotFound(err), errdefs.IsNotImplemented(err):
			d.o.Log.Info("a health check is left to the engine, which runs it after its interval",
				"container", f.plan.Name, "err", err)
			return
		case errors.Is(err, errCheck) && time.Since(began) > quietFor:
			d.complain(ctx, w, r, f, "its health check fails: "+cmp.Or(said, err.Error()))
		}
		if !notify.Pause(ctx, pauseAfter(time.Since(began), f.healthEvery)) {
			return
		}
	}
}

// errCheck says that a check was carried out, and failed; errLeft that it hangs, and nobody can end it. Then there is
// no second one.
var (
	errCheck = errors.New("the check failed")
	errLeft  = errors.New("the check hangs, and there is no /bin/sh to end it with")
)

// checkVariable marks the processes of one check.
const checkVariable = "SLIMFAAS_CHECK"

// check runs a container's health check once, as the engine does. said is the last line of what a failed one has
// printed.
func (e *engine) check(ctx context.Context, id string, what command) (said string, err error) {
	ctx, cancel := context.WithTimeout(ctx, what.within)
	defer cancel()
	mark := checkVariable + "=" + rand.Text()
	output, code, err := e.run(ctx, id, client.ExecCreateOptions{Cmd: what.argv, Env: []string{mark}})
	switch {
	case ctx.Err() != nil && !e.killMarked(ctx, id, mark):
		return "", errLeft
	case ctx.Err() != nil:
		return "", fmt.Errorf("%w: it took longer than %v", errCheck, what.within)
	case err != nil:
		return "", err
	case code != 0:
		return printable.LastLine(output, mostOfHealth), fmt.Errorf("%w: exit status %d", errCheck, code)
	}
	return "", nil
}

// killMarked ends what is left of a check. The engine has no request for that, so a shell in the container does it;
// only the words that every shell has are used. Without a shell the check ends by itself, or with its container.
func (e *engine) killMarked(ctx context.Context, id, mark string) (done bool) {
	const script = `for p in /proc/[0-9]*; do
  while IFS= read -r line || [ -n "$line" ]; do
    case $line in *"$0"*) kill -9 "${p#/proc/}";; esac
  done <"$p/environ"
done 2>/dev/null
exit 0`
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), killWithin)
	defer cancel()
	_, code, err := e.run(ctx, id, client.ExecCreateOptions{Cmd: []string{"/bin/sh", "-c", script, mark}})
	return err == nil && code == 0
}

// run carries out a command in a container, with the container's own user, variables and folder. The end of what it
// prints is kept.
func (e *engine) run(
	ctx context.Context, id string, what client.ExecCreateOptions,
) (output string, code int, err error) {
	what.AttachStdout, what.AttachStderr = true, true
	made, err := e.api().ExecCreate(ctx, id, what)
	if err != nil {
		return "", 0, fmt.Errorf("preparing a command in container %s: %w", short(id), err)
	}
	stream, err := e.api().ExecAttach(ctx, made.ID, client.ExecAttachOptions{})
	if err != nil {
		return "", 0, fmt.Errorf("starting a command in container %s: %w", short(id), err)
	}
	defer stream.Close()
	defer context.AfterFunc(ctx, func() { _ = stream.Conn.SetDeadline(time.Now()) })()
	var end lastBytes
	if _, err := stdcopy.StdCopy(&end, &end, stream.Reader); err != nil && !errors.Is(err, io.EOF) {
		return "", 0, fmt.Errorf("reading from a command in container %s: %w", short(id), err)
	}
	for { // the engine may learn of the end after the stream has ended
		found, err := e.api().ExecInspect(ctx, made.ID, client.ExecInspectOptions{})
		if err != nil {
			return "", 0, fmt.Errorf("reading how a command in container %s has ended: %w", short(id), err)
		}
		if !found.Running {
			return string(end), found.ExitCode, nil
		}
		if !notify.Pause(ctx, stillRuns) {
			return "", 0, ctx.Err()
		}
	}
}
