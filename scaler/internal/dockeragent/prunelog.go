package dockeragent

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/network"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
)

const (
	// maxPruneStep is how long a prune may take to remove one container.
	maxPruneStep = time.Minute
	// maxPruneEventDelay is how long after its last removal a prune sends its event.
	maxPruneEventDelay = 500 * time.Millisecond
)

// pruneLog tells from the engine's events which containers a prune has removed. It does no I/O, and its times are the
// engine's.
//
// Docker prunes the newest container first, and ends with a prune event. The agent keeps a marker container that is
// newer than all functions, so a prune's removals lie between the marker's removal and that event. Other commands can
// remove containers at the same time, so a sign of one puts its whole project in doubt.
type pruneLog struct {
	running  *prune                 // the marker is gone, and no prune event has followed yet
	settling []*prune               // their containers are about to be restored
	stops    map[string]foreignStop // by container ID
}

// prune is one prune of containers.
type prune struct {
	beganAt, lastStepAt time.Time
	removals            []removal       // in the order of their events
	busyProjects        map[string]bool // something else has removed one of their containers meanwhile
	hasPrunedNetworks   bool
}

// removal is the removal of a container.
type removal struct {
	id, project string
	restorable  *restorable // nil if it must not be created again
}

// restorable is a stopped container that is created again if a prune removes it.
type restorable struct {
	*containerInfo
	networks map[string]*network.Network // all that the engine had while it slept, by name; nil until they are listed
}

// foreignStop is a stop of a service's container that the agent has not asked for. exitedAt is zero while it lasts.
type foreignStop struct {
	project              string
	signaledAt, exitedAt time.Time
}

// recordMarkerRemoval begins a prune, and drops one that has turned out to be none.
func (l *pruneLog) recordMarkerRemoval(at time.Time) {
	l.running = &prune{
		beganAt:      at,
		lastStepAt:   at,
		busyProjects: map[string]bool{},
	}
}

func (l *pruneLog) recordRemoval(at time.Time, r removal) {
	if l.running != nil && at.Sub(l.running.lastStepAt) <= maxPruneStep {
		l.running.removals = append(l.running.removals, r)
		l.running.lastStepAt = at
		return
	}
	l.running = nil
	delete(l.stops, r.id)
	for _, p := range l.settling {
		p.busyProjects[r.project] = true
	}
}

// recordPrune returns the prune that the event ends, or nil if it has not removed the marker.
func (l *pruneLog) recordPrune(at time.Time) *prune {
	p := l.running
	l.running = nil
	if p == nil || at.Sub(p.lastStepAt) > maxPruneEventDelay {
		return nil
	}
	l.settling = append(l.settling, p)
	return p
}

func (l *pruneLog) recordNetworkPrune() {
	for _, p := range l.settling {
		p.hasPrunedNetworks = true
	}
}

func (l *pruneLog) recordForeignStop(at time.Time, id, project string) {
	maps.DeleteFunc(l.stops, func(_ string, s foreignStop) bool {
		return at.Sub(s.signaledAt) > engine.MaxStopRequestTimeout
	})
	if l.stops == nil {
		l.stops = map[string]foreignStop{}
	}
	l.stops[id] = foreignStop{project: project, signaledAt: at}
}

func (l *pruneLog) recordExit(at time.Time, id string) {
	if s, ok := l.stops[id]; ok {
		s.exitedAt = at
		l.stops[id] = s
	}
}

func (l *pruneLog) recordStart(id string) { delete(l.stops, id) }

// recordGap notes that events may be lost from now on.
func (l *pruneLog) recordGap() { *l = pruneLog{} }

// settle ends the watch for other commands. It returns the containers that p has removed, oldest first, and apart from
// them those that another command may have removed or meant to remove.
func (l *pruneLog) settle(p *prune) (pruned, doubtful []*restorable) {
	hasGap := !slices.Contains(l.settling, p)
	l.settling = slices.DeleteFunc(l.settling, func(other *prune) bool { return other == p })
	for _, s := range l.stops {
		if s.exitedAt.IsZero() || p.beganAt.Sub(s.exitedAt) < compose.GracePeriod {
			p.busyProjects[s.project] = true
		}
	}
	var newest time.Time // of the containers that were removed later
	for _, r := range slices.Backward(p.removals) {
		if r.restorable == nil {
			continue
		}
		if r.restorable.createdAt.Before(newest) { // the prune had not reached it
			p.busyProjects[cmp.Or(r.project, r.id)] = true
		} else {
			newest = r.restorable.createdAt
		}
	}
	for _, r := range slices.Backward(p.removals) {
		switch {
		case r.restorable == nil:
		case hasGap || p.busyProjects[cmp.Or(r.project, r.id)]:
			doubtful = append(doubtful, r.restorable)
		default:
			pruned = append(pruned, r.restorable)
		}
	}
	return pruned, doubtful
}
