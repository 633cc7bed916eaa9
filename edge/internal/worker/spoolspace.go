package worker

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/slimfaas/slimfaas/shared/notify"
)

// errSlowCaller ends a response that was evicted from its spool.
var errSlowCaller = errors.New("the caller reads too slowly, and there is no space to buffer the worker's response")

// spoolSpace is the disk space that the spools of an edge share.
type spoolSpace struct {
	log   *slog.Logger
	used  atomic.Int64 // bytes of all files
	files sync.Map     // the set of spools that have a file
}

func (ss *spoolSpace) newSpool() *spool {
	return &spool{space: ss, readable: notify.New(), writable: notify.New()}
}

// evictLargest discards the spool with the most unread bytes to make space for the spool full, which may
// itself be the victim. cause is the error that the write to full returned.
func (ss *spoolSpace) evictLargest(full *spool, cause error) {
	victim := full
	largest, _ := full.unread()
	for key := range ss.files.Range {
		s := key.(*spool)
		if n, _ := s.unread(); n > largest {
			victim, largest = s, n
		}
	}
	victim.discard(errSlowCaller)
	ss.log.Warn("no space to buffer a worker's response, so the slowest caller is disconnected; TMPDIR may be too small",
		"fn", victim.function, "unread_bytes", largest, "err", cause)
}
