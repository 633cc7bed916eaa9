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

	"github.com/slimfaas/slimfaas/shared/keys"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/printable"
	"github.com/slimfaas/slimfaas/shared/secret"
)

const (
	// askAgain is the pause between two looks at a supervisor that begins or ends.
	askAgain = 20 * time.Millisecond
	// answersWithin is how long a supervisor may take to answer. One before it may take forty seconds to end.
	answersWithin = time.Minute
	// askWithin bounds one question.
	askWithin = 5 * time.Second

	logFile = "supervisor.log"
)

// Supervise is the name of the hidden command that is a supervisor.
const Supervise = "supervise"

// supervisor finds the supervisor of a place, or starts one. Of several callers at a time one starts it.
func (p place) supervisor(ctx context.Context, environ []string) (*localapi.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, answersWithin)
	defer cancel()
	if err := os.MkdirAll(p.state, 0o700); err != nil {
		return nil, fmt.Errorf("making the state directory: %w; XDG_STATE_HOME can name another place", err)
	}
	release, err := lock(ctx, filepath.Join(p.state, "start.lock"))
	if err != nil {
		return nil, err
	}
	defer release()
	if client := p.answers(ctx); client != nil {
		return client, nil
	}
	ended, stop, err := p.start(ctx, environ)
	if err != nil {
		return nil, err
	}
	for {
		if client := p.answers(ctx); client != nil {
			return client, nil
		}
		select {
		case <-ended:
			return nil, fmt.Errorf("SlimFaas does not start: %s", p.lastWord())
		default:
		}
		if !notify.Pause(ctx, askAgain) {
			stop()
			return nil, fmt.Errorf("waiting for SlimFaas to start: %w (its log: %s)", ctx.Err(), filepath.Join(p.state, logFile))
		}
	}
}

// answers is the supervisor that runs; nil: none does.
func (p place) answers(ctx context.Context) *localapi.Client {
	token, err := secret.Read(filepath.Join(p.state, "secrets"), keys.Local)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	client := localapi.NewClient(p.state, token)
	if _, err := client.Status(ctx); err != nil {
		return nil
	}
	return client
}

// start begins a supervisor that belongs to no terminal. ended is closed when it has ended, and stop ends one that
// nobody has joined.
func (p place) start(ctx context.Context, environ []string) (ended <-chan struct{}, stop func(), err error) {
	program, err := os.Executable()
	if err != nil {
		return nil, nil, fmt.Errorf("finding my own program: %w", err)
	}
	settings, err := json.Marshal(p.stack)
	if err != nil {
		return nil, nil, fmt.Errorf("encoding the settings of the stack: %w", err)
	}
	log, err := os.OpenFile(filepath.Join(p.state, logFile), os.O_CREATE|os.O_TRUNC|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, nil, fmt.Errorf("opening the supervisor's log: %w", err)
	}
	defer log.Close()
	c := exec.CommandContext(context.WithoutCancel(ctx), program, Supervise, p.state, string(settings)) //nolint:gosec // this program
	c.Env, c.Stdout, c.Stderr, c.SysProcAttr = environ, log, log, detached()
	if err := c.Start(); err != nil {
		return nil, nil, fmt.Errorf("starting SlimFaas: %w", err)
	}
	done := make(chan struct{})
	go func() { // as long as this program at most
		defer close(done)
		_ = c.Wait() // its log says why
	}()
	return done, func() {
		_ = c.Process.Signal(syscall.SIGTERM) // it has ended by itself otherwise
		<-done
	}, nil
}

// lastWord of the supervisor's log: why it has ended.
func (p place) lastWord() string {
	text, err := os.ReadFile(filepath.Join(p.state, logFile))
	if err != nil {
		return err.Error()
	}
	_, reason, found := strings.Cut(printable.LastLine(string(text), 2000), "slimfaas "+Supervise+": ")
	if !found {
		return "it was killed"
	}
	return reason
}

// errStale: the stack that has the state takes nothing in.
var errStale = errors.New("a `make run` or `slimfaas local up` of this folder runs: end it with Ctrl-C in its terminal, and then type `slimfaas up` again")
