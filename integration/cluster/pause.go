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

// Pause stops a process of the stack with SIGSTOP, and returns when no thread of the process runs. The process goes on
// with the returned function, at the latest when the test ends.
func (c *Cluster) Pause(name string) (resume func()) {
	c.t.Helper()
	pid := c.PID(name)
	start := startTime(pid)
	c.Signal(name, syscall.SIGSTOP)
	resume = sync.OnceFunc(func() {
		if startTime(pid) == start {
			_ = syscall.Kill(pid, syscall.SIGCONT)
		}
	})
	c.t.Cleanup(resume)
	c.Eventually(10*time.Second, name+" has stopped", func() error { return stopped(pid) })
	return resume
}

// stopped says which thread of a process has not stopped. SIGSTOP is asynchronous: a thread stops only after
// its disk operation has ended.
func stopped(pid int) error {
	threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid)) // a process that has ended has none
	for _, thread := range threads {
		id, err := strconv.Atoi(thread.Name())
		if err != nil {
			return fmt.Errorf("listing the threads of process %d: %w", pid, err)
		}
		if state, _ := stat(id); !slices.Contains([]string{"T", "t", "Z", "X", ""}, state) {
			return fmt.Errorf("thread %d is in state %s", id, state)
		}
	}
	return nil
}
