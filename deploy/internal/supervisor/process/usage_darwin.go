package process

import (
	"errors"
	"time"
)

// Usage is not supported on macOS: ps counts a shared page once per process, and a better figure would need
// cgo.
func Usage(int) (memory int64, cpuTime time.Duration, err error) { return 0, 0, errors.ErrUnsupported }

// Usage is not supported on macOS.
func (p *Process) Usage() (memory int64, cpuTime time.Duration, err error) { return Usage(p.PID) }
