package app

import (
	"context"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const (
	routeCheckInterval = time.Second
	// routeRedialDelay is longer than the bus takes to connect by itself, and than idle nodes go without contact.
	routeRedialDelay = 3 * time.Second
	// maxRouteRedialDelay limits the delay, which doubles because each attempt that fails is logged.
	maxRouteRedialDelay = time.Minute
)

// redialMissingRoutes reconnects the bus to each member that stays in contact through Raft, but has no route. Two nodes
// that have swapped their addresses would otherwise never get one.
func (a *App) redialMissingRoutes(ctx context.Context) error {
	ticker := notify.NewTicker(routeCheckInterval)
	defer ticker.Stop()
	type outage struct{ beganAt, redialAt time.Time }
	outages := map[string]outage{} // by member
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return nil
		}
		connected := a.busServer.ConnectedPeerNames()
		for _, m := range a.config.Members {
			silence := a.node.TimeSinceContact(m.Name) // 0 for this node and for a removed one
			isInContact := silence > 0 && silence < routeRedialDelay
			now := time.Now()
			switch o, isKnown := outages[m.Name]; {
			case !isInContact, slices.Contains(connected, m.Name), a.draining.Load():
				delete(outages, m.Name)
			case !isKnown:
				outages[m.Name] = outage{beganAt: now, redialAt: now.Add(routeRedialDelay)}
			case !now.Before(o.redialAt):
				o.redialAt = now.Add(min(now.Sub(o.beganAt), maxRouteRedialDelay))
				outages[m.Name] = o
				if err := a.busServer.Redial(m.RoutesAddress); err != nil {
					a.log.Warn("failed to reconnect the bus", "peer", m.Name, "err", err)
				}
			}
		}
	}
}
