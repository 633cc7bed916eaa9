package drain

import (
	"cmp"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// closeTimeout is how long a stop waits for the edges to confirm that they have closed a victim's connections. That
// takes one round trip over the bus, unless an edge is stuck.
const closeTimeout = 2 * time.Second

// The closures say which of a victim's connections the edges must close. They do so before the replica gets its stop
// signal, because many servers would otherwise wait for their clients until they are killed.
const (
	CloseNone     = wire.Closure_CLOSURE_UNSPECIFIED
	CloseSilent   = wire.Closure_CLOSURE_SILENT   // WebSockets and event streams that fall silent from now on
	CloseRelays   = wire.Closure_CLOSURE_RELAYS   // WebSockets and event streams, silent or not
	CloseUpgraded = wire.Closure_CLOSURE_UPGRADED // upgraded connections, while the drain waits for other calls
	CloseAll      = wire.Closure_CLOSURE_ALL      // all standing connections, because the victim is about to stop
)

// closeEarly sets the closures that apply while the drain waits. CloseAll is final.
func (d *Drain) closeEarly(in Input) {
	for _, victim := range d.Victims {
		v := d.states[victim]
		v.requestsEndedAt = cmp.Or(v.requestsEndedAt, in.Now)
		if d.hasEarlierRequests(v, in) {
			v.requestsEndedAt = time.Time{}
		}
		work := totalWork(victim, in)
		hasConnections := work.Connections > 0
		// The first event may still reach the clients, but deliveries that overlap might never leave a gap. So once
		// a restart's victim has taken an event and has no request left, even its busy relays are closed.
		mayBeRelaying := work.HasTakenEvent || work.Events > 1
		switch {
		case v.Closure == CloseAll:
		case hasConnections && d.isOverdue(v, in.Limits.Upgraded, in):
			if v.Closure != CloseUpgraded {
				d.Cuts = append(d.Cuts, Cut{Victim: victim, Kind: CutUpgraded, Limit: in.Limits.Upgraded})
			}
			v.Closure = CloseUpgraded
		case hasConnections && in.Limits.ClosesRelays && mayBeRelaying && v.hasOnlyConnections(in):
			v.Closure = CloseRelays
			v.hasClosedRelays = true
		case hasConnections && in.Limits.ClosesSilent && v.hasOnlyConnections(in):
			v.Closure = CloseSilent
		default:
			v.Closure = CloseNone
		}
	}
}

// hasEarlierRequests reports whether a request or async attempt from before the drain may be in progress on a victim.
// In the last hold, only those count that are still awaited, and so still make nested calls.
func (d *Drain) hasEarlierRequests(v *victimState, in Input) bool {
	if v.AwaitsCallbacks || v.Serves || v.takesNested() || !d.isPublished() {
		return true
	}
	return slices.ContainsFunc(in.LiveEdges, func(edge string) bool {
		report := in.EdgeReport(edge, v.Victim)
		return !d.isAcknowledged(report) || (d.lastHoldAt.IsZero() && report.requests() > report.Admitted)
	})
}

// hasOnlyConnections reports whether nothing but its connections keeps a victim from stopping. Before that, a silent
// connection may be waiting for the result of other work.
func (v *victimState) hasOnlyConnections(in Input) bool {
	if v.requestsEndedAt.IsZero() || in.ScaleDownBlocker != "" {
		return false
	}
	return !in.NeedsIdleCheck || !v.IdlePassedAt.Before(v.requestsEndedAt)
}

// closeBeforeStop has the connections of the Stoppable victims closed, and reports whether the stop must wait for that.
func (d *Drain) closeBeforeStop(in Input) (mustWait bool) {
	for _, victim := range d.Stoppable {
		v := d.states[victim]
		work := totalWork(victim, in)
		if work.Connections == 0 {
			continue
		}
		if v.Closure != CloseAll {
			v.Closure = CloseAll
			v.closingSince = in.Now
			d.addCut(Cut{victim, CutConnections, work.Connections - work.Expired, in.Limits.Connections})
			d.addCut(Cut{victim, CutExpired, work.Expired, Limit{in.CallTimeout / 2, settingCall}})
		}
		mustWait = mustWait || !d.watchDeadline(v.closingSince.Add(closeTimeout), in.Now)
	}
	return mustWait
}

// IsClosing reports whether the connections of a victim are being closed for its stop.
func (d *Drain) IsClosing() bool {
	return d.anyVictim(func(v *victimState) bool { return v.Closure == CloseAll })
}
