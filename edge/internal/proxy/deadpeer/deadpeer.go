// Package deadpeer aborts the process's TCP connections whose peers acknowledge nothing. It works only on Linux.
//
// Keep-alive probes find a dead peer only while there is nothing to send. With output pending, the kernel tries for
// 15 minutes or more. TCP_USER_TIMEOUT would shorten that, but it also ends a live peer whose window stays full.
//
// A periodic sweep therefore asks the kernel about every socket of the process. That covers each way of serving a
// caller or reaching a replica, and costs nothing per connection or request. To its owner, an aborted connection
// looks as if the peer had reset it.
//
// The sweep reads TCP_INFO, and keeps a dead peer from holding its function awake for those 15 minutes. The price is
// that before Linux 6.15, the probes of a full window are up to 120 s apart, so one lost probe ends a live peer that
// has read nothing for minutes.
//
// Write timeouts cannot do this job: a blocked write continues only once a third of the socket's buffer is free, so a
// slow but steady reader looks stalled. When a write timeout expires, the edge therefore extends it if the caller has
// accepted data in the meantime.
package deadpeer

import (
	"context"
	"log/slog"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/timescale"
)

const (
	// deadPeerTimeout is how long a peer may acknowledge nothing. It equals the time that keep-alive takes, and exceeds
	// the 120 s that the kernel may wait between two probes of a full window.
	deadPeerTimeout = 150 * time.Second
	// sweepInterval is the time between two checks of all connections.
	sweepInterval = 10 * time.Second
)

// Run aborts the connections to dead peers until ctx is done.
func Run(ctx context.Context, log *slog.Logger) {
	if err := run(ctx, log, timescale.Of(deadPeerTimeout), timescale.Of(sweepInterval)); err != nil {
		log.Warn("connections to dead peers may stay open for 15 minutes or more", "err", err)
	}
}
