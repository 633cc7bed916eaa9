package cli

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
)

// processGroup is a command and the processes that it starts. Windows has no SIGTERM, so they are killed at once.
type processGroup struct{ process *os.Process }

func startGroup(command *exec.Cmd) (*processGroup, error) {
	if err := command.Start(); err != nil {
		return nil, fmt.Errorf("starting the command: %w", err)
	}
	return &processGroup{command.Process}, nil
}

func (g *processGroup) isAlive() bool { return false }
func (g *processGroup) kill()         { _ = g.process.Kill() }
func (g *processGroup) close()        {}

func (g *processGroup) terminate() {
	//nolint:gosec,noctx // kill follows
	_ = exec.Command("taskkill", "/F", "/T", "/PID", strconv.Itoa(g.process.Pid)).Run()
}

func exitStatus(state *os.ProcessState) int { return state.ExitCode() }
