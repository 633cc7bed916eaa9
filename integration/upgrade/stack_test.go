package upgrade

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// requireBaseBinDir returns the directory with the programs of the base commit.
func requireBaseBinDir(t *testing.T) string {
	t.Helper()
	dir := os.Getenv("SLIMFAAS_BASE_BIN")
	if dir == "" {
		t.Skip("no base commit to upgrade from: make upgrade")
	}
	return dir
}

// upgrader replaces the binaries of a running stack, one process at a time.
type upgrader struct {
	t         *testing.T
	c         *cluster.Cluster
	markerDir string // holds a file for each process that runs our binary from its next start on
}

// preExecScripts returns, for each program, shell code that runs before it starts. The code switches to our
// binary if the process has a file in markerDir.
func (u upgrader) preExecScripts() map[string]string {
	scripts := map[string]string{}
	for _, program := range upgradeOrders[0] {
		scripts[program] = fmt.Sprintf(`[ -e '%s'/"$%s_NAME" ] && exec '%s' "$@"`,
			u.markerDir, strings.ToUpper(program), filepath.Join(cluster.Bin(), program))
	}
	return scripts
}

// nodesLeaderLast returns the names of a program's processes, with the leader last.
func (u upgrader) nodesLeaderLast(program string) []string {
	names := u.c.Names(program + "-")
	if program == "edge" {
		return names
	}
	leader := map[string]func(int) string{"queue": u.c.QueueLeader, "scaler": u.c.ScalerLeader}[program](0)
	return append(slices.DeleteFunc(names, func(name string) bool { return name == leader }), leader)
}

// upgradeProcess restarts one process with our binary and waits until it has rejoined the cluster.
func (u upgrader) upgradeProcess(program, name string) {
	u.t.Helper()
	harness.Must(u.t, os.WriteFile(filepath.Join(u.markerDir, name), nil, 0o600))
	u.restartProcess(program, name, cluster.Bin())
}

// rollBackProcess is the reverse of upgradeProcess.
func (u upgrader) rollBackProcess(program, name string) {
	u.t.Helper()
	harness.Must(u.t, os.Remove(filepath.Join(u.markerDir, name)))
	u.restartProcess(program, name, requireBaseBinDir(u.t))
}

// restartProcess stops a process, and waits until the binary in binDir has taken its place.
func (u upgrader) restartProcess(program, name, binDir string) {
	u.t.Helper()
	newBinary, err := os.Stat(filepath.Join(binDir, program))
	harness.Must(u.t, err)
	oldPID := u.c.PID(name)
	u.c.Signal(name, syscall.SIGTERM)
	u.c.Eventually(60*time.Second, name+" runs the new program", func() error {
		pid := u.c.PID(name)
		if pid == 0 || pid == oldPID {
			return harness.ErrConditionNotMet
		}
		runningBinary, err := os.Stat(fmt.Sprintf("/proc/%d/exe", pid))
		if err == nil && !os.SameFile(runningBinary, newBinary) {
			err = errors.New("it runs another program")
		}
		return err
	})
	switch program {
	case "queue":
		harness.WaitForHealthyQueue(u.c, 60*time.Second)
	case "scaler":
		u.c.ScalerLeader(0)
	case "edge":
		harness.WaitForEdgeRestart(u.c, slices.Index(u.c.Names("edge-"), name), oldPID)
	}
}
