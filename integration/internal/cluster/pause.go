package cluster

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// Pause sends SIGSTOP to the named process and returns when all its threads have stopped. The process
// continues when resume is called, or at the latest when the test ends.
func (c *Cluster) Pause(name string) (resume func()) {
	c.t.Helper()
	pid := c.PID(name)
	originalStartTicks := processStartTicks(pid)
	c.Signal(name, syscall.SIGSTOP)
	resume = sync.OnceFunc(func() {
		// A different start time means that the process has exited and its pid may have been reused.
		if processStartTicks(pid) == originalStartTicks {
			_ = syscall.Kill(pid, syscall.SIGCONT)
		}
	})
	c.t.Cleanup(resume)
	c.Eventually(10*time.Second, name+" has stopped", func() error { return checkThreadsStopped(pid) })
	return resume
}

// checkThreadsStopped returns an error if a thread of the process is still running. SIGSTOP is asynchronous:
// a thread stops only after its current disk operation has finished.
func checkThreadsStopped(pid int) error {
	threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid)) // empty if the process has exited
	for _, thread := range threads {
		threadID, err := strconv.Atoi(thread.Name())
		if err != nil {
			return fmt.Errorf("listing the threads of process %d: %w", pid, err)
		}
		// T and t are stopped threads; Z, X and "" are threads that have exited.
		if state, _ := readProcStat(threadID); !slices.Contains([]string{"T", "t", "Z", "X", ""}, state) {
			return fmt.Errorf("thread %d is in state %s", threadID, state)
		}
	}
	return nil
}
