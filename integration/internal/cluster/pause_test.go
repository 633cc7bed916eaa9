package cluster

import (
	"os/exec"
	"syscall"
	"testing"
	"time"
)

func TestProcessIsReportedStoppedOnlyAfterSIGSTOP(t *testing.T) {
	t.Parallel()
	process := exec.CommandContext(t.Context(), "sleep", "60")
	if err := process.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = process.Wait() })
	pid := process.Process.Pid
	if checkThreadsStopped(pid) == nil {
		t.Fatal("a process counts as stopped without a signal")
	}
	if err := process.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	if err := Await(t.Context(), 10*time.Second, func() error { return checkThreadsStopped(pid) }); err != nil {
		t.Fatal(err)
	}
}
