//go:build bench

package bench

import (
	"os"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// totalCPUTime returns the CPU time that the processes have used so far, ignoring those that have exited.
func totalCPUTime(pids []int) time.Duration {
	used, _ := testkit.CPUTime(pids...) // the sum leaves out processes that have exited
	return used
}

// measureWithCPU runs measure and adds to its sample the CPU time per successful call of the servers (pids)
// and of the load generator. The CPU time includes the warm-up, so it is scaled by fraction.
func measureWithCPU(pids []int, fraction float64, measure func() sample) sample {
	own := []int{os.Getpid()}
	before, ownBefore := totalCPUTime(pids), totalCPUTime(own)
	s := measure()
	if s.calls > 0 {
		s.serverCPU = time.Duration(float64(totalCPUTime(pids)-before) * fraction / float64(s.calls))
		s.clientCPU = time.Duration(float64(totalCPUTime(own)-ownBefore) * fraction / float64(s.calls))
	}
	return s
}

// measuredFraction returns the part of a run that is not warm-up.
func measuredFraction(warm, length time.Duration) float64 {
	return float64(length) / float64(warm+length)
}
