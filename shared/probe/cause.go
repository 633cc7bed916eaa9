package probe

import (
	"errors"
	"syscall"

	"github.com/slimfaas/slimfaas/shared/function"
)

// CauseOf returns the code for a replica whose probe has failed with err.
func CauseOf(err error) function.Cause {
	if errors.Is(err, syscall.ECONNREFUSED) {
		return function.CausePortClosed
	}
	return function.CauseUnhealthy
}
