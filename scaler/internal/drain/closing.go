package drain

import (
	"cmp"
	"slices"
	"time"
)

// closeTimeout is how long a stop waits for the edges to confirm that they have closed a victim's connections. That
// takes one round trip over the bus, unless an edge is stuck.
const closeTimeout = 2 * time.Second

// Closure says which of a victim's connections the edges must close. They do so before the replica gets its stop
// signal, because many servers would otherwise wait for their clients until they are killed.
type Closure int

// The closures, from the smallest to the largest.
const (
	CloseNone     Closure = iota
	CloseSilent           // WebSockets and event streams that fall silent from now on
	CloseUpgraded         // upgraded connections, while the drain goes on waiting for other calls
	CloseAll              // all standing connections, because the victim is about to stop
)

// closeEarly carries over CloseAll from the previous step, and sets the closures that apply while the drain waits.
func (d *Drain) closeEarly(previous *Drain, in Input) {
	for _, victim := range d.Victims {
		if !d.hasEarlierRequests(victim, in) {
			d.RequestsEndedAt[victim] = cmp.Or(previous.RequestsEndedAt[victim], in.Now)
		}
		switch {
		case previous.Closures[victim] == CloseAll:
			d.Closures[victim] = CloseAll
			d.closingSince = previous.closingSince
		case totalWork(victim, in).Connections == 0:
		case d.isOverdue(victim, in.Limits.Upgraded, in):
			d.Closures[victim] = CloseUpgraded
			if previous.Closures[victim] != CloseUpgraded {
				d.Cuts = append(d.Cuts, Cut{Victim: victim, Kind: CutUpgraded, Limit: in.Limits.Upgraded})
			}
		case in.Limits.ClosesSilent && d.hasOnlyConnections(victim, in):
			d.Closures[victim] = CloseSilent
		}
	}
}

// hasEarlierRequests reports whether a request or async attempt from before the drain may be in progress on a victim.
func (d *Drain) hasEarlierRequests(victim Victim, in Input) bool {
	if in.awaitsCallbacks(victim) || d.takesNested(victim) || d.PublishedVersion == (Version{}) {
		return true
	}
	return slices.ContainsFunc(in.LiveEdges, func(edge string) bool {
		report := in.EdgeReport(edge, victim)
		return !d.isAcknowledged(report) || report.requests() > report.Admitted
	})
}

// hasOnlyConnections reports whether nothing but its connections keeps a victim from stopping. Before that, a silent
// connection may be waiting for the result of other work.
func (d *Drain) hasOnlyConnections(victim Victim, in Input) bool {
	requestsEndedAt, haveEnded := d.RequestsEndedAt[victim]
	if !haveEnded || in.ScaleDownBlocker != "" {
		return false
	}
	return !in.NeedsIdleCheck || !findReplica(in.Replicas, victim).IdlePassedAt.Before(requestsEndedAt)
}

// closeBeforeStop has the connections of the Stoppable victims closed, and reports whether the stop must wait for that.
func (d *Drain) closeBeforeStop(in Input) (mustWait bool) {
	for _, victim := range d.Stoppable {
		connections := totalWork(victim, in).Connections
		if connections == 0 {
			continue
		}
		if d.Closures[victim] != CloseAll {
			d.Closures[victim] = CloseAll
			d.closingSince = in.Now
			d.Cuts = append(d.Cuts, Cut{victim, CutConnections, connections, in.Limits.Connections})
		}
		mustWait = true
	}
	return mustWait && !d.hasPassed(d.closingSince.Add(closeTimeout), in.Now)
}
