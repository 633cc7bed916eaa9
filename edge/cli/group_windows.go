package cli

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
)

// processGroup is a command and the processes that it starts. Windows has no SIGTERM, so they cannot be asked
// to exit gracefully.
type processGroup struct{ process *os.Process }

func startInProcessGroup(command *exec.Cmd) (*processGroup, error) {
	if err := command.Start(); err != nil {
		return nil, fmt.Errorf("starting the command: %w", err)
	}
	return &processGroup{command.Process}, nil
}

// isAlive always returns false. It is called only after terminate, which on Windows has already killed the
// processes, so there is nothing to wait for.
func (g *processGroup) isAlive() bool { return false }

// kill ends only the command's own process, not its descendants. It is the fallback in case terminate fails.
func (g *processGroup) kill() { _ = g.process.Kill() }

func (g *processGroup) close() {}

func (g *processGroup) finishInterruptWatch() bool { return false }

// terminate forcibly ends the process and its descendants.
func (g *processGroup) terminate() {
	//nolint:gosec,noctx // fixed program; on failure the caller still calls kill
	_ = exec.Command("taskkill", "/F", "/T", "/PID", strconv.Itoa(g.process.Pid)).Run()
}

// wait waits until the command has ended. It returns the exit status, and a description of it.
func (g *processGroup) wait(command *exec.Cmd) (status int, description string) {
	_ = command.Wait() // the result is in ProcessState
	return command.ProcessState.ExitCode(), command.ProcessState.String()
}
