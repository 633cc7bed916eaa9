package app

import (
	"context"
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/tcprelay"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// drainPollInterval is how often a stopping edge checks whether its requests have ended.
const drainPollInterval = 50 * time.Millisecond

// retirement returns the rule for the connections of callers.
func (a *App) retirement() *httpserver.Retirement {
	return &httpserver.Retirement{
		MaxAge:      a.options.Listen.MaxConnectionAge,
		MaxAgeHTTP2: a.options.Listen.MaxConnectionAgeHTTP2,
		Postpones:   a.functions.AwaitsNewAddress, // a publisher's new connection would be held
		Exempts:     func(r *http.Request) bool { return header.HasConnectionLogin(r.Header) },
	}
}

// retireConns asks clients to reconnect, so that they reach another edge. Peers keep their connections, because no
// other edge has this one's workers.
func (a *App) retireConns() {
	for _, s := range a.servers.all() {
		if s != a.servers.peer {
			s.RetireConns()
		}
	}
}

// callerTimeout returns how long the connections of callers may drain. That is always enough to close WebSockets.
func (d *Drain) callerTimeout() time.Duration { return max(d.Timeout, tcprelay.CloseHandshakeTimeout) }

// closeStandingConns closes WebSockets and event streams once no other request is open, or just before the drain times
// out. It goes on until ctx is done, because a late request may open another.
func (a *App) closeStandingConns(ctx context.Context) {
	deadline := time.Now().Add(a.options.Drain.callerTimeout() - tcprelay.CloseHandshakeTimeout)
	for notify.Sleep(ctx, drainPollInterval) {
		open := a.servers.public.OpenRequests() + a.servers.stack.OpenRequests() + a.servers.internal.OpenRequests()
		a.functions.CloseStandingIf(func(standing int) bool { return standing >= open || time.Now().After(deadline) })
	}
}

// remainingDrainTime returns the timeout for a later phase of the shutdown.
func (a *App) remainingDrainTime() time.Duration {
	if start := a.drainStartedAt.Load(); start != nil && a.options.Drain.IsShared {
		return max(0, a.options.Drain.Timeout-time.Since(*start))
	}
	return a.options.Drain.Timeout
}
