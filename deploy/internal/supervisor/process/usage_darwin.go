package process

import (
	"errors"
	"time"
)

// Usage would return the memory and CPU time used by the process with the given pid, but is not supported on
// macOS: ps counts a shared page once per process, and an accurate measurement would need cgo.
func Usage(int) (memoryBytes int64, cpuTime time.Duration, err error) {
	return 0, 0, errors.ErrUnsupported
}

// Usage is not supported on macOS.
func (p *Process) Usage() (memoryBytes int64, cpuTime time.Duration, err error) { return Usage(p.PID) }
