//go:build !windows

package rest

import (
	"syscall"
	"time"
)

// processCPUTime returns the user and system CPU time that this process has used so far. This package uses it
// to tell whether the process is at rest, that is, idle.
func processCPUTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // fails only with wrong arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
