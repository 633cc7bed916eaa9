package worker

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// errSlowCaller is the read error of a response whose buffer was discarded to make space.
var errSlowCaller = errors.New("the caller reads too slowly, and there is no space to buffer the worker's response")

// spoolSpace is the disk space that the spools of an edge share. A spool buffers one worker response until
// its caller reads it.
type spoolSpace struct {
	log            *slog.Logger
	usedBytes      atomic.Int64 // total size of the spools' temporary files
	spoolsWithFile sync.Map     // used as a set; the keys are *spool
}

func (ss *spoolSpace) newSpool() *spool {
	return &spool{diskSpace: ss, readable: notify.NewSignal(), writable: notify.NewSignal()}
}

// evictLargest discards the spool with the most unread bytes to make space for blocked, which may itself be
// the victim. cause is the error that the write to blocked returned.
func (ss *spoolSpace) evictLargest(blocked *spool, cause error) {
	victim := blocked
	largestBytes, _ := blocked.unreadBytes()
	for key := range ss.spoolsWithFile.Range {
		s := key.(*spool)
		if n, _ := s.unreadBytes(); n > largestBytes {
			victim = s
			largestBytes = n
		}
	}
	victim.discard(errSlowCaller)
	ss.log.Warn("no space to buffer a worker's response, so the slowest caller is disconnected; TMPDIR may be too small",
		"fn", victim.functionName, "unread_bytes", largestBytes, "err", cause)
}
