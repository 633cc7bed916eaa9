//go:build unix

package cli

import (
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strconv"
	"syscall"
)

// processGroup is a command and the processes that it starts.
type processGroup struct {
	pgid          int
	terminal      *jobControl       // nil if there is no controlling terminal
	witness       *interruptWitness // likewise
	watchdog      *exec.Cmd
	watchdogStdin io.WriteCloser
}

// startInProcessGroup starts a command in its own process group.
func startInProcessGroup(command *exec.Cmd) (*processGroup, error) {
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	g := &processGroup{}
	// The watchdog goes first. Once the command has the terminal, a pager's use of it stops this process's group,
	// including a child that has not left that group yet, whose start would then never return.
	g.startWatchdog()
	g.terminal = prepareJobControl(command)
	if err := command.Start(); err != nil {
		g.close()
		return nil, fmt.Errorf("starting the command: %w", err)
	}
	g.pgid = command.Process.Pid
	if g.watchdog != nil {
		_, _ = fmt.Fprintln(g.watchdogStdin, g.pgid) // fails only if someone has killed the watchdog
	}
	if g.terminal != nil {
		// The command waits until the witness has joined it. Its use of the terminal would stop a witness that is
		// still starting, and Ctrl-C would go unnoticed.
		_ = syscall.Kill(-g.pgid, syscall.SIGSTOP)
		g.witness = startInterruptWitness(g.pgid)
		g.terminal.start(g.pgid)
	}
	return g, nil
}

// startWatchdog starts a shell that kills the group if this process dies. This process renews a distributed
// lock on the command's behalf (`slimfaas lock`), and the command must not outlive that lock. The shell
// reads the group's ID from its standard input, and detects the death as the end of that input. Where there is no
// /bin/sh, as in the edge's image, there is no watchdog.
func (g *processGroup) startWatchdog() {
	const script = `read -r group; [ -z "$group" ] || read -r line || kill -s KILL -- "-$group"`
	watchdog := exec.Command("/bin/sh", "-c", script) //nolint:noctx // ended by close
	watchdog.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	stdin, err := watchdog.StdinPipe()
	if err == nil && watchdog.Start() == nil {
		g.watchdog = watchdog
		g.watchdogStdin = stdin
	}
}

func (g *processGroup) isAlive() bool { return syscall.Kill(-g.pgid, 0) == nil }
func (g *processGroup) terminate()    { _ = syscall.Kill(-g.pgid, syscall.SIGTERM) }
func (g *processGroup) kill()         { _ = syscall.Kill(-g.pgid, syscall.SIGKILL) }

// finishInterruptWatch reports whether the group has got Ctrl-C. Call it once, after the command has ended.
func (g *processGroup) finishInterruptWatch() bool { return g.witness != nil && g.witness.finish() }

// close stops the watchdog and moves this process back into the terminal's foreground.
func (g *processGroup) close() {
	if g.watchdog != nil {
		_, _ = io.WriteString(g.watchdogStdin, "\n")
		_ = g.watchdog.Wait()
	}
	if g.terminal != nil {
		g.terminal.close()
	}
}

// wait waits until the command has ended. It returns the status that a shell would report, and a description of it.
func (g *processGroup) wait(command *exec.Cmd) (status int, description string) {
	// Wait cannot report that a process has stopped, so it only finishes copying the output.
	defer func() { _ = command.Wait() }()
	for {
		var state syscall.WaitStatus
		_, err := syscall.Wait4(command.Process.Pid, &state, syscall.WUNTRACED, nil)
		needsTerminal := state.StopSignal() == syscall.SIGTTIN || state.StopSignal() == syscall.SIGTTOU
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil:
			return 1, err.Error()
		case state.Exited():
			return state.ExitStatus(), "exit status " + strconv.Itoa(state.ExitStatus())
		case state.Signaled():
			return 128 + int(state.Signal()), "signal: " + state.Signal().String()
		case needsTerminal && g.terminal != nil:
			g.terminal.commandStopped <- struct{}{}
		case state.StopSignal() == syscall.SIGTSTP && g.terminal != nil:
			// The command, such as Node.js or less, does not ignore Ctrl-Z as it was meant to; see prepareJobControl.
			_ = syscall.Kill(-g.pgid, syscall.SIGCONT)
		}
	}
}
