package drain

import (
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
	CloseUpgraded         // upgraded connections, while the drain goes on waiting for other calls
	CloseAll              // upgraded and TCP connections, because the victim is about to stop
)

// closeOverdueUpgrades carries over the closures of the previous step, and has the upgraded connections closed whose
// limit has passed before that of the other calls. The time counts from when each victim was chosen.
func (d *Drain) closeOverdueUpgrades(previous *Drain, in Input) {
	endsEarly := in.Limits.Upgraded > 0 && (in.Limits.Calls == 0 || in.Limits.Upgraded < in.Limits.Calls)
	for _, victim := range d.Victims {
		switch {
		case previous != nil && previous.Closures[victim] == CloseAll:
			d.Closures[victim] = CloseAll
			d.closingSince = previous.closingSince
		case endsEarly && d.hasPassed(d.ChosenAt[victim].Add(in.Limits.Upgraded), in.Now) && hasConnections(victim, in):
			d.Closures[victim] = CloseUpgraded
		}
	}
}

// closeBeforeStop has the connections of the Stoppable victims closed, and reports whether the stop must wait for that.
func (d *Drain) closeBeforeStop(in Input) (mustWait bool) {
	for _, victim := range d.Stoppable {
		if !hasConnections(victim, in) {
			continue
		}
		if d.Closures[victim] != CloseAll {
			d.Closures[victim] = CloseAll
			d.closingSince = in.Now
		}
		mustWait = true
	}
	return mustWait && !d.hasPassed(d.closingSince.Add(closeTimeout), in.Now)
}

// hasConnections reports whether an edge has upgraded or TCP connections to the victim.
func hasConnections(victim Victim, in Input) bool {
	return slices.ContainsFunc(in.LiveEdges, func(edge string) bool { return in.EdgeReport(edge, victim).Connections > 0 })
}

// hasPassed reports whether a deadline has passed. If not, it asks for another step at that time.
func (d *Drain) hasPassed(deadline, now time.Time) bool {
	if !now.Before(deadline) {
		return true
	}
	if d.NextStepAt.IsZero() || deadline.Before(d.NextStepAt) {
		d.NextStepAt = deadline
	}
	return false
}
