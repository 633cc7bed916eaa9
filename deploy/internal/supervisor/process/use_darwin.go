package process

import (
	"errors"
	"time"
)

// Uses knows nothing here: ps counts a shared page once for each process, and the better figure needs a C library.
func Uses(int) (memory int64, processor time.Duration, err error) { return 0, 0, errors.ErrUnsupported }

// Uses is as the function Uses.
func (p *Process) Uses() (memory int64, processor time.Duration, err error) { return Uses(p.PID) }
