package process

import (
	"testing"
	"time"
)

func TestUsageCoversDescendantsAndCountsSharedPagesOnce(t *testing.T) {
	t.Parallel()
	const allocatedBytes = 20_000_000
	// measure returns the memory and CPU time of a process tree that forks once for each word in forkList.
	measure := func(name, forkList string) (int64, time.Duration) {
		// The outer shell allocates nothing, like npm. The inner one allocates the memory and forks, like
		// gunicorn.
		p := startCommand(t, name, "sh", "-c", `(x=$(head -c 20000000 /dev/zero | tr '\0' x)
			for i in `+forkList+`; do (sleep 600; true) & done; echo set; wait); true`)
		// nil: no channel that cuts the grace period short
		defer p.Stop(nil)
		// The script prints "set" once it has allocated the memory and forked.
		waitForLog(t, p.Name, "set")
		memory, cpuTime, err := p.Usage()
		if err != nil {
			t.Fatal(err)
		}
		return memory, cpuTime
	}
	memoryWithOneFork, cpuTime := measure("one-fork", "1")
	memoryWithFiveForks, _ := measure("five-forks", "1 2 3 4 5")
	if memoryWithOneFork < allocatedBytes || memoryWithFiveForks < allocatedBytes ||
		memoryWithFiveForks > memoryWithOneFork+allocatedBytes/2 || cpuTime <= 0 {
		t.Errorf("allocated %d bytes: measured %d with one fork and %d with five; CPU time %v",
			allocatedBytes, memoryWithOneFork, memoryWithFiveForks, cpuTime)
	}
}
