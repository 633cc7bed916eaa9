package controller

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// restartSlack is the time for the round trips of a drain's last step.
const restartSlack = time.Second

// TestSubscriberRestartScenarios makes the checks of TestScenarios, few of which restart a subscriber with clients.
func TestSubscriberRestartScenarios(t *testing.T) {
	t.Parallel()
	for seed := range scenarioCount() {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScenario(t, seed, (*scenario).generateSubscriberRestart)
				defer s.endTerm()
				s.run()
			})
		})
	}
}

func (s *scenario) generateSubscriberRestart(random *rand.Rand) {
	replicas := pick(random, "1", "2", "3")
	s.addWorkload(random, "chat", map[string]string{
		"SlimFaas/ReplicasMin":     replicas,
		"SlimFaas/ReplicasAtStart": replicas,
		"SlimFaas/SubscribeEvents": "news",
	})
	w := s.workloads[0]
	readyAt := time.Now().Add(20 * time.Second)
	for range random.IntN(4) {
		c := &simulatedCall{
			function:  w.Name,
			duration:  pickSeconds(random, 10, 60),
			kind:      pick(random, activeConnection, activeConnection, silentConnection, unansweredCall),
			arrivedAt: readyAt,
			endsAt:    readyAt.Add(simulatedCallTimeout),
		}
		s.schedule(readyAt, "call", func() { s.calls = append(s.calls, c) })
	}
	interval, duration := pickSeconds(random, 2, 4), pickSeconds(random, 0.01, 1, 10, 30)
	for i := range time.Duration(12) {
		s.schedule(readyAt.Add(i*interval), "publish", func() { s.publishEvent(w, duration) })
	}
	s.schedule(readyAt.Add(pickSeconds(random, 1, 5)), "restart", func() {
		s.request(func() {
			if refusal, err := s.term.Restart(s.ctx, w.Name); refusal != "" || err != nil {
				s.t.Errorf("Restart() = %q, %v, want it accepted", refusal, err)
			}
		})
	})
}

// checkRestartDeadlines fails the test if a restart's victim outlives the deliveries that were in progress when its
// other work ended. That bounds each batch of a rolling restart, and the time for which any other restart holds calls.
func (s *scenario) checkRestartDeadlines(now time.Time) {
	for _, w := range s.workloads {
		for _, r := range s.table[w.Name].GetReplicas() {
			id := r.GetInstance()
			deadline, hasDeadline := w.lastStepDueAt[id]
			switch {
			case !s.awaitsOnlyEvents(now, w, r):
				delete(w.lastStepDueAt, id)
			case !hasDeadline:
				w.lastStepDueAt[id] = now.Add(restartSlack)
			case now.After(deadline):
				s.checkLastDeliveries(now, w, r, deadline)
			}
		}
	}
}

// checkLastDeliveries fails the test unless a delivery that began before the deadline explains why r still runs.
func (s *scenario) checkLastDeliveries(now time.Time, w *simulatedWorkload, r *wire.Replica, deadline time.Time) {
	endsAt := deadline
	for _, victim := range s.stoppedTogether(w, r) {
		for _, c := range w.allDeliveries[victim.GetInstance()] {
			if c.arrivedAt.Before(deadline) && c.endsAt.After(endsAt) {
				endsAt = c.endsAt
			}
		}
	}
	if now.Before(endsAt.Add(restartSlack)) {
		return
	}
	effect := "delays its rolling restart"
	if s.term.states[w.Name].decision.StopsAllAtOnce() {
		effect = "holds new calls"
	}
	delete(w.lastStepDueAt, r.GetInstance())
	s.t.Errorf("at %v, %s %s for %q, want it stopped by %v", now.Sub(s.startedAt), r.GetName(), effect,
		s.term.states[w.Name].waitingFor, endsAt.Add(restartSlack).Sub(s.startedAt))
}

func (s *scenario) stoppedTogether(w *simulatedWorkload, r *wire.Replica) []*wire.Replica {
	if s.term.states[w.Name].decision.StopsAllAtOnce() {
		return s.table[w.Name].GetReplicas()
	}
	return []*wire.Replica{r}
}

// awaitsOnlyEvents reports whether r drains for an undisturbed restart, and has nothing but deliveries and the
// connections to which it may relay them.
func (s *scenario) awaitsOnlyEvents(now time.Time, w *simulatedWorkload, r *wire.Replica) bool {
	st := s.term.states[w.Name]
	if st == nil || st.drain == nil || r.GetState() != wire.ReplicaState_REPLICA_STATE_DRAINING {
		return false
	}
	reason := st.decision.StopReason()
	isRestart := reason == drain.Restart || reason == drain.RollingRestart
	awaitsPlatform := w.isStopRequested[r.GetInstance()] || st.scaleRequestInFlight || st.scaleOutcomeUnknown ||
		now.Before(st.retryAt)
	if !isRestart || awaitsPlatform || now.Sub(s.term.startedAt) < newLeaderScaleDownDelay {
		return false
	}
	return !slices.ContainsFunc(s.stoppedTogether(w, r), func(victim *wire.Replica) bool {
		if replica := w.find(victim.GetInstance()); replica == nil || replica.Phase != orchestrator.Ready {
			return true // it gets no events
		}
		calls := s.callsOn(w.Name, victim.GetInstance())
		newer := slices.DeleteFunc(slices.Clone(calls), func(c *simulatedCall) bool { return !c.isNewerDelivery() })
		mayBeRelaying := w.hasTakenEvent[victim.GetInstance()] || len(newer) > 1
		keepsServing := reason == drain.Restart || slices.ContainsFunc(calls, (*simulatedCall).isConnection)
		return slices.ContainsFunc(calls, func(c *simulatedCall) bool {
			switch {
			case c.isConnection():
				return !mayBeRelaying || st.operatorTimeout != nil
			case c.kind == eventDelivery: // callers are served during a long one, until newer ones pile up
				return keepsServing && !c.isEventOfDrain && len(newer) < 2
			}
			return true
		})
	})
}
