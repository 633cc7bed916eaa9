package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/api/data"
	"github.com/slimfaas/slimfaas/shared/program"
)

// Exit statuses of the lock command itself. Otherwise it exits with the status of the command that it runs.
const (
	exitLockTaken = 75  // EX_TEMPFAIL of sysexits.h
	exitCannotRun = 127 // as in a shell
)

// exitError is an error with an exit status.
type exitError struct {
	error
	status int
}

// ExitStatus implements program.ExitStatusError.
func (e exitError) ExitStatus() int { return e.status }

func (cs commandSet) lockCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "lock NAME -- COMMAND [ARGUMENT...]",
		Short: "Run a command while holding a lock",
		Long: `Wait for the lock NAME, run COMMAND, renew the lock while it runs, and release the lock afterwards.

COMMAND gets the lock's number in SLIMFAAS_LOCK_NUMBER. Each holder has a higher number than the one before.
If the lock cannot be renewed, COMMAND gets SIGTERM, and SIGKILL before the lock expires.

The exit status is COMMAND's, 75 if the lock is still taken after --wait, and 1 if the lock was lost.
After Ctrl-C, it releases the lock and ends by SIGINT, which also ends a script that has called it.`,
		Example: cs.examples("lock migration -- ./migrate.sh", "lock nightly --wait 0 -- ./report.sh"),
		Args: func(c *cobra.Command, args []string) error {
			switch {
			case c.ArgsLenAtDash() != 1 || len(args) < 2:
				return program.UsageErrorf("specify a lock and a command, as in %s", cs.command("lock migration -- ./migrate.sh"))
			case !data.ValidID(args[0]):
				return program.UsageErrorf("%q is not a valid name: use 1 to %d letters, digits, dots, _ and -",
					args[0], data.MaxIDLength)
			}
			return nil
		},
	}
	var scope dataScope
	c.Flags().StringVar(&scope.namespace, "of", "", "use the private data of this function namespace")
	ttl := durationFlag(c, "ttl", 30*time.Second, "how long the lock lasts without renewal")
	wait := durationFlag(c, "wait", 0, "give up after waiting this long for the lock; waits forever if not set")
	c.RunE = func(c *cobra.Command, args []string) error {
		if *ttl < time.Second || *wait < 0 {
			return program.UsageErrorf("--ttl must be at least 1s, and --wait must not be negative")
		}
		if _, err := exec.LookPath(args[1]); err != nil {
			return exitError{err, exitCannotRun}
		}
		interrupt := watchInterrupt()
		defer interrupt.raise() // once the lock is released and the tunnel is closed
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			var giveUpAt time.Time
			if c.Flags().Changed("wait") {
				giveUpAt = time.Now().Add(*wait)
			}
			lockLease := newLease(e, cs.connect, scope, args[0], *ttl)
			defer func() { lockLease.closeReopenedTunnel() }()
			err := lockLease.acquire(ctx, giveUpAt, c.ErrOrStderr())
			if err == nil {
				err = runHoldingLock(ctx, c, lockLease, interrupt, args[1:])
			}
			// The lease has an ETag only if it holds the lock, as far as it knows. Otherwise a failed release
			// is not reported.
			if releaseErr := lockLease.release(context.WithoutCancel(ctx)); releaseErr != nil && lockLease.etag != "" {
				fmt.Fprintf(c.ErrOrStderr(), "lock %s was not released, and expires within %s: %v\n",
					args[0], formatDuration(*ttl), releaseErr)
			}
			return err
		})
	}
	return c
}

// runHoldingLock runs a command and renews the lease until the command has ended. When ctx ends, the command is stopped
// while the lease is still renewed.
func runHoldingLock(
	ctx context.Context, c *cobra.Command, lockLease *lease, interrupt *interruptWatch, argv []string,
) error {
	command := exec.Command(argv[0], argv[1:]...) //nolint:noctx // the user's own command, stopped below
	// The lock's ETag is a number that increases with each holder, so the command can use it as a fencing
	// token.
	command.Env = append(os.Environ(), "SLIMFAAS_LOCK_NUMBER="+strings.Trim(lockLease.etag, `"`))
	command.Stdin, command.Stdout, command.Stderr = c.InOrStdin(), c.OutOrStdout(), c.ErrOrStderr()
	command.WaitDelay = time.Second
	group, err := startInProcessGroup(command)
	if err != nil {
		return exitError{err, exitCannotRun}
	}
	defer group.close()
	exited := make(chan struct{})
	var status int // like statusText, may be read only after exited is closed
	var statusText string
	go func() {
		defer close(exited)
		status, statusText = group.wait(command)
	}()

	renewCtx, stopRenewing := context.WithCancel(context.WithoutCancel(ctx))
	renewalEnded := make(chan struct{})
	var renewalErr error // may be read only after renewalEnded is closed
	go func() {
		defer close(renewalEnded)
		renewalErr = lockLease.keepAlive(renewCtx)
	}()

	mustStopCommand := true
	select {
	case <-exited:
		mustStopCommand = false
	case <-renewalEnded:
	case <-ctx.Done():
	}
	if mustStopCommand {
		group.terminate()
		waitForGroupExit(group, lockLease, renewalEnded)
		group.kill()
		<-exited
	}
	stopRenewing()
	<-renewalEnded
	// timeout(1) sends its signal to its whole group, and then exits with 124, or after --kill-after dies of SIGKILL.
	const exitTimedOut, exitKilled = 124, 137
	interrupt.reachedOnlyCommand = group.finishInterruptWatch() && status != exitTimedOut && status != exitKilled

	switch {
	case renewalErr != nil && (mustStopCommand || errors.Is(renewalErr, errLockLost)):
		return fmt.Errorf("lost the lock while %s ran: %w", argv[0], renewalErr)
	case status != 0:
		return exitError{fmt.Errorf("%s failed: %s", argv[0], statusText), status}
	}
	return nil
}

// waitForGroupExit waits for at most one TTL until all processes of the group have exited. If the lease is no
// longer being renewed, it returns before the lease expires, so that the caller can kill them in time.
func waitForGroupExit(group *processGroup, lockLease *lease, renewalEnded <-chan struct{}) {
	const pollInterval = 10 * time.Millisecond
	deadline := time.Now().Add(lockLease.ttl)
	for group.isAlive() && time.Now().Before(deadline) {
		select {
		case <-renewalEnded:
			renewalEnded, deadline = nil, lockLease.killAt()
		case <-time.After(pollInterval):
		}
	}
}
