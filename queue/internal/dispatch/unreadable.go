package dispatch

import (
	"errors"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
)

// unreadableRetryDelay is how long a call waits after its payload could not be read.
const unreadableRetryDelay = 5 * time.Second

// unreadableResult ends an attempt whose payload could not be read. A lost payload makes the call a dead letter.
// Otherwise the call waits for a repair, without using an attempt or holding up other calls.
func unreadableResult(err error) attemptResult {
	if errors.Is(err, statestore.ErrLost) {
		result := releasedResult("not sent: " + statestore.ErrLost.Error() +
			"; a redrive cannot help, so send the call again and purge this one")
		result.isRefused = true
		return result
	}
	result := releasedResult("not sent: the stored request cannot be read; check the log of the queue's leader")
	result.isUnreadable = true
	return result
}
