package up

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/keygen"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/util/secretfile"
)

const (
	// pollInterval is the pause between checks while waiting for another process to start or stop.
	pollInterval = 20 * time.Millisecond
	// supervisorStartTimeout is how long a new supervisor may take to respond. It includes waiting for the
	// previous supervisor of the same state directory, which may need 40 s to stop.
	supervisorStartTimeout = time.Minute
	// statusTimeout limits one status request.
	statusTimeout = 5 * time.Second

	supervisorLogName  = "supervisor.log"
	supervisorLockName = "local.lock"
)

// SuperviseCommand is the name of the hidden command that runs a supervisor.
const SuperviseCommand = "supervise"

// connectOrStart returns a client for the supervisor of the stack at l, and starts the supervisor if necessary. A file
// lock ensures that only one of several concurrent callers starts it.
func (l stackLocation) connectOrStart(ctx context.Context, environ []string) (*agentapi.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, supervisorStartTimeout)
	defer cancel()
	if err := os.MkdirAll(l.stateDir, 0o700); err != nil {
		return nil, fmt.Errorf("creating the state directory: %w; set XDG_STATE_HOME to use another location", err)
	}
	release, err := acquireFileLock(ctx, filepath.Join(l.stateDir, "start.lock"))
	if err != nil {
		return nil, err
	}
	defer release()
	if client := l.tryConnect(ctx); client != nil {
		return client, nil
	}
	exited, stop, err := l.startSupervisor(ctx, environ)
	if err != nil {
		return nil, err
	}
	for {
		if client := l.tryConnect(ctx); client != nil {
			return client, nil
		}
		select {
		case <-exited:
			return nil, fmt.Errorf("SlimFaas failed to start: %s", l.exitReason())
		default:
		}
		if !notify.Sleep(ctx, pollInterval) {
			stop()
			return nil, fmt.Errorf("waiting for SlimFaas to start: %w (log: %s)",
				ctx.Err(), filepath.Join(l.stateDir, supervisorLogName))
		}
	}
}

// tryConnect returns a client for the running supervisor, or nil if none responds.
func (l stackLocation) tryConnect(ctx context.Context) *agentapi.Client {
	// The agent token authenticates requests to the supervisor's API.
	token, err := secretfile.Read(filepath.Join(l.stateDir, "secrets"), keygen.AgentTokenFile)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	client := agentapi.NewClient(l.stateDir, token)
	if _, err := client.Status(ctx); err != nil {
		return nil
	}
	return client
}

// startSupervisor starts a supervisor that is detached from the terminal. exited is closed when it exits.
// stop terminates it, and is meant for a supervisor that does not run any project yet.
func (l stackLocation) startSupervisor(
	ctx context.Context, environ []string,
) (exited <-chan struct{}, stop func(), err error) {
	executable, err := os.Executable()
	if err != nil {
		return nil, nil, fmt.Errorf("finding own executable: %w", err)
	}
	settings, err := json.Marshal(l.stackSettings)
	if err != nil {
		return nil, nil, fmt.Errorf("encoding the settings of the stack: %w", err)
	}
	log, err := os.OpenFile(filepath.Join(l.stateDir, supervisorLogName),
		os.O_CREATE|os.O_TRUNC|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, nil, fmt.Errorf("opening the supervisor's log: %w", err)
	}
	defer log.Close()
	c := exec.CommandContext(context.WithoutCancel(ctx), executable, SuperviseCommand, l.stateDir, string(settings))
	c.Env, c.Stdout, c.Stderr, c.SysProcAttr = environ, log, log, detachedProcAttr()
	if err := c.Start(); err != nil {
		return nil, nil, fmt.Errorf("starting SlimFaas: %w", err)
	}
	done := make(chan struct{})
	go func() { // the supervisor may outlive this program, and the goroutine then ends with the program
		defer close(done)
		_ = c.Wait() // the supervisor has written the reason for its exit to its log
	}()
	return done, func() {
		_ = c.Process.Signal(syscall.SIGTERM) // fails only if it has exited
		<-done
	}, nil
}

// readLockOwner returns the pid and start time that the last supervisor has written into its lock.
func (l stackLocation) readLockOwner() string {
	owner, _ := os.ReadFile(filepath.Join(l.stateDir, supervisorLockName)) // without the file, nobody has the lock
	return string(owner)
}

// isLockedBy reports whether the supervisor for which readLockOwner returned owner has yet to exit.
func (l stackLocation) isLockedBy(owner string) bool {
	return l.readLockOwner() == owner && isFileLocked(filepath.Join(l.stateDir, supervisorLockName))
}

// exitReason returns why the supervisor exited, taken from the last line of its log.
func (l stackLocation) exitReason() string {
	text, err := os.ReadFile(filepath.Join(l.stateDir, supervisorLogName))
	if err != nil {
		return err.Error()
	}
	// Limit the length of the line, because it becomes part of an error message.
	_, reason, found := strings.Cut(printable.LastLine(string(text), 2000), "slimfaas "+SuperviseCommand+": ")
	if !found {
		return "it was killed"
	}
	return reason
}

// errForegroundStack means that the state directory is in use by `slimfaas local up`, whose supervisor does
// not let `slimfaas up` add projects.
var errForegroundStack = errors.New("`make run` or `slimfaas local up` is running in this directory: " +
	"stop it with Ctrl-C in its terminal, then run `slimfaas up` again")
