package cluster

import (
	"os/exec"
	"testing"
)

// A job's process may exit after it is listed and before its start time is read.
func TestExitedProcessIsNotReportedAsLeftOver(t *testing.T) {
	t.Parallel()
	exitedCmd := exec.CommandContext(t.Context(), "true")
	if err := exitedCmd.Run(); err != nil {
		t.Fatal(err)
	}
	c := &Cluster{t: t, stack: &stack{State: t.TempDir(), startTicksByPID: map[int]string{}}}
	c.trackProcess(exitedCmd.Process.Pid)
	c.CheckNothingLeft()
}
