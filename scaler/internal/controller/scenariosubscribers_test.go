package controller

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// addSubscription subscribes a function to an event, which is published steadily for a while.
func (s *scenario) addSubscription(random *rand.Rand, w *simulatedWorkload) {
	w.Annotations["SlimFaas/SubscribeEvents"] = "news"
	from := pickTime(random)
	until := from.Add(pickSeconds(random, 30, 120, 400))
	interval := pickSeconds(random, 2, 5, 20)
	duration := pickSeconds(random, 0.01, 0.01, 1, 8, 40)
	for at := from; at.Before(until); at = at.Add(interval) {
		s.schedule(at, "publish to "+w.Name, func() { s.publishEvent(w, duration) })
	}
}

// publishEvent delivers an event as an edge would, and notes the ready replicas that miss it without an excuse.
func (s *scenario) publishEvent(w *simulatedWorkload, duration time.Duration) {
	now := time.Now()
	record := s.table[w.Name]
	for _, r := range record.GetReplicas() {
		isUsable := r.GetState() == wire.ReplicaState_REPLICA_STATE_READY || r.GetServes()
		if isUsable || r.GetTakesEvents() {
			s.calls = append(s.calls, &simulatedCall{
				function:       w.Name,
				kind:           eventDelivery,
				arrivedAt:      now,
				endsAt:         now.Add(duration),
				replica:        r.GetName(),
				incarnation:    r.GetInstance(),
				isServed:       r.GetServes(),
				isEventOfDrain: !isUsable,
			})
			w.allDeliveries[r.GetInstance()] = append(w.allDeliveries[r.GetInstance()], s.calls[len(s.calls)-1])
			w.deliveries.begun += uint64(oneIf(isUsable))
			s.eventsDuringDrains += int(oneIf(!isUsable))
			continue
		}
		replica := w.find(r.GetInstance())
		isReady := replica != nil && replica.Phase == orchestrator.Ready
		isLeaving := w.isInLastStep[r.GetInstance()] || w.isStopRequested[r.GetInstance()]
		isExcused := isLeaving || record.GetPausedBy() != "" || record.GetYieldsGroup()
		if _, hasMissed := w.missedEventAt[r.GetInstance()]; isReady && !isExcused && !hasMissed {
			w.missedEventAt[r.GetInstance()] = now
		}
	}
}

// noteLastSteps finds the replicas whose events end with a record, and whose stop nothing else delays: they have no
// client any more, and no request within its limit.
func (s *scenario) noteLastSteps(before, after *wire.FunctionRecord) {
	for _, r := range after.GetReplicas() {
		w := s.workload(after.GetName())
		tookEvents := slices.ContainsFunc(before.GetReplicas(), func(old *wire.Replica) bool {
			return old.GetInstance() == r.GetInstance() && old.GetTakesEvents()
		})
		switch {
		case r.GetState() != wire.ReplicaState_REPLICA_STATE_DRAINING || r.GetTakesEvents():
			delete(w.isInLastStep, r.GetInstance())
			delete(w.isStopRequested, r.GetInstance())
		case tookEvents:
			calls := s.callsOn(w.Name, r.GetInstance())
			w.isInLastStep[r.GetInstance()] = !slices.ContainsFunc(calls, func(c *simulatedCall) bool {
				isLastEvent := c.isEventOfDrain || (c.kind == eventDelivery && r.GetAwaitsRestart())
				return c.isConnection() || (!isLastEvent && !s.mayCut(c))
			})
		}
	}
}

// checkMissedEvents fails the test if a replica that has missed an event serves a client, or is back in service.
func (s *scenario) checkMissedEvents(now time.Time) {
	for _, w := range s.workloads {
		for _, r := range s.table[w.Name].GetReplicas() {
			missedAt, hasMissed := w.missedEventAt[r.GetInstance()]
			if !hasMissed {
				continue
			}
			clients := slices.DeleteFunc(s.callsOn(w.Name, r.GetInstance()), func(c *simulatedCall) bool { return !c.isSync() })
			if len(clients) > 0 || r.GetState() == wire.ReplicaState_REPLICA_STATE_READY {
				s.t.Errorf("at %v, %s is %v with %d clients, but has missed the event of %v", now.Sub(s.startedAt),
					r.GetName(), r.GetState(), len(clients), missedAt.Sub(s.startedAt))
				delete(w.missedEventAt, r.GetInstance())
			}
		}
	}
}
