//go:build !windows

package rest

import (
	"syscall"
	"time"
)

// processorTime is what this process has used so far.
func processorTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // fails only with wrong arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
