package async

import (
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// sessionExpiry is the time from which the queue may have given this edge's attempts to others. It counts from the
// last heartbeat sent, and not from the last message received: after a freeze, old grants arrive as if they were new.
// Heartbeats that get lost end the connection sooner, because the leader then does not respond.
type sessionExpiry struct{ at atomic.Pointer[time.Time] }

func (e *sessionExpiry) renew(sentAt time.Time) { e.at.Store(new(sentAt.Add(wire.EdgeSessionTTL))) }

func (e *sessionExpiry) hasLapsed() bool {
	at := e.at.Load()
	return at == nil || time.Until(*at) <= 0
}
