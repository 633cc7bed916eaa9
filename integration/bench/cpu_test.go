//go:build bench

package bench

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// totalCPUTime returns the CPU time that the processes have used so far, ignoring those that have exited. It reads
// their CPU clocks, because /proc counts in steps of 10 ms, which is too coarse for short intervals.
func totalCPUTime(pids []int) (used time.Duration) {
	for _, pid := range pids {
		clock := int32(^pid<<3 | 2) // as clock_getcpuclockid(3) computes it
		var now unix.Timespec
		if unix.ClockGettime(clock, &now) == nil {
			used += time.Duration(now.Nano())
		}
	}
	return used
}

// measureWithCPU runs measure and adds to its sample the CPU time per successful call, both of the server
// processes and of this process, which generates the load. The CPU time includes the warm-up but the call
// count does not, so the time is multiplied by fraction, the result of measuredFraction.
func measureWithCPU(serverPIDs []int, fraction float64, measure func() sample) sample {
	loadGeneratorPIDs := []int{os.Getpid()}
	serverCPUBefore, clientCPUBefore := totalCPUTime(serverPIDs), totalCPUTime(loadGeneratorPIDs)
	s := measure()
	if s.successfulCalls > 0 {
		s.serverCPU = time.Duration(float64(totalCPUTime(serverPIDs)-serverCPUBefore) * fraction / float64(s.successfulCalls))
		s.clientCPU = time.Duration(
			float64(totalCPUTime(loadGeneratorPIDs)-clientCPUBefore) * fraction / float64(s.successfulCalls))
	}
	return s
}

// measuredFraction returns the part of a run that is not warm-up.
func measuredFraction(warmUpDuration, duration time.Duration) float64 {
	return float64(duration) / float64(warmUpDuration+duration)
}
