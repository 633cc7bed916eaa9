package cluster

import (
	"os/exec"
	"testing"
)

// A job's process may exit after it is listed and before its start time is read.
func TestExitedProcessIsNotReportedAsLeftOver(t *testing.T) {
	t.Parallel()
	short := exec.CommandContext(t.Context(), "true")
	if err := short.Run(); err != nil {
		t.Fatal(err)
	}
	c := &Cluster{t: t, stack: &stack{State: t.TempDir(), startTimes: map[int]string{}}}
	c.rememberProcess(short.Process.Pid)
	c.CheckNothingLeft()
}
