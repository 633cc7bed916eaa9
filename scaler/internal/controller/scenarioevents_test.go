package controller

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

// scenarioLength is the time in which calls, commands and disturbances begin.
const scenarioLength = 3 * time.Minute

// scenarioEvent is something that happens whatever the controller does.
type scenarioEvent struct {
	at  time.Time
	run func()
}

func pick[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

func pickSeconds(random *rand.Rand, choices ...float64) time.Duration {
	return time.Duration(pick(random, choices...)*float64(time.Second)) + time.Duration(random.IntN(100))*time.Millisecond
}

func pickTime(random *rand.Rand) time.Time {
	return time.Now().Add(time.Duration(random.Int64N(scenarioLength.Milliseconds())) * time.Millisecond)
}

// generate chooses the functions and events. All chance lies here, so a change of the controller changes no event.
func (s *scenario) generate(random *rand.Rand) {
	if random.IntN(2) == 0 {
		s.addWorkload(random, "api", map[string]string{
			"SlimFaas/ReplicasAtStart": pick(random, "1", "2", "5"), "SlimFaas/ReplicasMin": pick(random, "0", "0", "1"),
			"SlimFaas/DependsOn": pick(random, "", "db"),
		})
		if random.IntN(2) == 0 {
			s.addAutoscaling(random, s.workloads[0])
		}
		s.addWorkload(random, "db", map[string]string{"SlimFaas/ReplicasAtStart": pick(random, "1", "3")})
	} else {
		for _, name := range []string{"llm", "speech"} {
			s.addWorkload(random, name, map[string]string{"SlimFaas/ExclusiveGroup": "gpu"})
		}
		s.addWorkload(random, "ui", map[string]string{"SlimFaas/DependsOn": pick(random, "", "llm")})
	}
	for range 10 + random.IntN(40) {
		at := pickTime(random)
		w := pick(random, s.workloads...)
		switch n := random.IntN(10); {
		case n < 6:
			s.scheduleCall(random, at, w)
		case n < 8:
			s.scheduleCommand(random, at, w)
		default:
			s.scheduleDisturbance(random, at, w)
		}
	}
	for _, w := range s.workloads {
		if random.IntN(2) == 0 {
			s.addSubscription(random, w)
		}
	}
	slices.SortStableFunc(s.events, func(a, b scenarioEvent) int { return a.at.Compare(b.at) })
}

func (s *scenario) addWorkload(random *rand.Rand, name string, annotations map[string]string) {
	annotations["SlimFaas/Function"] = "true"
	annotations["SlimFaas/TimeoutSecondBeforeSetReplicasMin"] = pick(random, "10", "40", "200")
	annotations["SlimFaas/IdleCheck"] = pick(random, "", "", `{"path": "/idle"}`)
	maps.DeleteFunc(annotations, func(_, value string) bool { return value == "" })
	w := &simulatedWorkload{
		Workload: orchestrator.Workload{
			Key:         name,
			Name:        name,
			Kind:        pick(random, "Deployment", "Deployment", "StatefulSet"),
			Revision:    "1",
			Annotations: annotations,
		},
		startDelay:      pickSeconds(random, 0.2, 2, 15),
		responseDelay:   pickSeconds(random, 0, 0, 0.5),
		dueAt:           map[string]time.Time{},
		missedEventAt:   map[string]time.Time{},
		isInLastStep:    map[string]bool{},
		isStopRequested: map[string]bool{},
		hasTakenEvent:   map[string]bool{},
		allDeliveries:   map[string][]*simulatedCall{},
		lastStepDueAt:   map[string]time.Time{},
		slotsInHandover: map[string]int{},
	}
	if w.Kind == "Deployment" {
		w.stopDelay = pickSeconds(random, 0, 3)
	}
	s.workloads = append(s.workloads, w)
}

func (s *scenario) schedule(at time.Time, description string, run func()) {
	s.events = append(s.events, scenarioEvent{at, func() {
		s.notef("event: %s", description)
		run()
	}})
}

func (s *scenario) scheduleCall(random *rand.Rand, at time.Time, w *simulatedWorkload) {
	c := &simulatedCall{
		function:  w.Name,
		duration:  pickSeconds(random, 0.1, 0.1, 1, 1, 10, 10, 45, 100, 400),
		kind:      pick(random, unansweredCall, unansweredCall, streamingCall, activeConnection, silentConnection, asyncCall),
		arrivedAt: at,
		endsAt:    at.Add(simulatedCallTimeout),
	}
	s.schedule(at, "call "+w.Name+" for "+c.duration.String(), func() { s.calls = append(s.calls, c) })
}

func (s *scenario) scheduleCommand(random *rand.Rand, at time.Time, w *simulatedWorkload) {
	timeout := pick(random, nil, nil, nil, new(time.Duration(0)), new(30*time.Second), new(100*time.Second))
	duration := pickSeconds(random, 10, 60)
	switch random.IntN(8) {
	case 0, 1, 2, 3:
		s.schedule(at, "restart "+w.Name, func() {
			if s.table[w.Name].GetPausedBy() == w.Name { // the edge refuses it
				return
			}
			s.setOperatorTimeout(w.Name, drain.Restart, timeout)
			s.request(func() {
				refusal, err := s.term.Restart(s.ctx, w.Name)
				s.notef("%s restart: %q %v", w.Name, refusal, err)
			})
		})
	case 4:
		s.schedule(at, "pause "+w.Name, func() {
			s.setOperatorTimeout(w.Name, drain.Pause, timeout)
			s.store(override.PauseOp(w.Name))
		})
		s.schedule(at.Add(duration), "resume "+w.Name, func() {
			s.store(override.ResumeOp(w.Name))
		})
	case 5:
		isForced := random.IntN(2) == 0
		s.schedule(at, "sleep "+w.Name, func() {
			s.store(scaleOp(w.Name, 0, 10*time.Second))
			s.store(override.SleepOp(w.Name, 10*time.Second))
			if isForced {
				s.store(override.ForceOp(w.Name, 0, 10*time.Second))
			}
		})
	case 6:
		replicas := pick[int32](random, 0, 1, 4)
		s.schedule(at, "scale "+w.Name, func() { s.store(scaleOp(w.Name, replicas, duration)) })
	default:
		s.schedule(at, "wake "+w.Name, func() { s.lastWakeAt[w.Name] = time.Now() })
	}
}

func (s *scenario) scheduleDisturbance(random *rand.Rand, at time.Time, w *simulatedWorkload) {
	duration := pickSeconds(random, 5, 30, 90)
	until := at.Add(duration)
	isSevere := random.IntN(2) == 0
	edit := func(at time.Time, description string, edit func()) {
		s.schedule(at, description+" of "+w.Name, func() {
			edit()
			w.isChanged = true
		})
	}
	switch random.IntN(12) {
	case 0, 1:
		s.schedule(at, "new leader", s.beginTerm)
	case 2, 3:
		edit(at, "crashes", func() { w.crashesUntil = until })
	case 4, 5:
		edit(at, "background work", func() { w.busyUntil = until })
	case 6, 7, 8:
		edit(at, "rollout", func() { w.beginRollout(duration, isSevere) })
	case 9:
		edit(at, "failing requests", func() {
			w.unreachableUntil = until
			w.losesResponses = isSevere
		})
	case 10:
		edit(at, "protection", func() { w.NoScaleDownReason = "its volumes would be deleted" })
		edit(until, "end of the protection", func() { w.NoScaleDownReason = "" })
	default:
		valid := w.Annotations
		invalid := maps.Clone(valid)
		invalid[function.AnnotationReplicasMin] = "x"
		edit(at, "invalid annotation", func() { w.Annotations = invalid })
		edit(until, "corrected annotation", func() { w.Annotations = valid })
	}
}

func scaleOp(name string, replicas int32, duration time.Duration) *wire.Op {
	return &wire.Op{Op: &wire.Op_SetScale{SetScale: &wire.SetScale{
		Function: name,
		Replicas: replicas,
		ForMs:    uint64(duration.Milliseconds()),
	}}}
}

// store applies an operation to the queue's overrides.
func (s *scenario) store(op *wire.Op) {
	set := op.GetSetScale()
	s.overrides = slices.DeleteFunc(s.overrides, func(o *wire.Override) bool {
		return o.GetFunction() == set.GetFunction()
	})
	if set.GetReplicas() >= 0 {
		s.overrides = append(s.overrides, &wire.Override{
			Function:    set.GetFunction(),
			Replicas:    set.GetReplicas(),
			UntilUnixMs: time.Now().UnixMilli() + int64(set.GetForMs()),
		})
	}
	s.readQueue()
}

func (s *scenario) setOperatorTimeout(name string, operation drain.Reason, timeout *time.Duration) {
	if timeout != nil {
		deadline := operatorDeadline{at: time.Now().Add(*timeout), replicas: slices.Clone(s.workload(name).Replicas)}
		s.operatorDeadlines[name] = append(s.operatorDeadlines[name], deadline)
	}
	s.request(func() { _ = s.term.SetOperatorTimeout(s.ctx, name, operation, timeout) })
}

// request makes a call that needs the leader's goroutine, whose part the scenario plays.
func (s *scenario) request(call func()) {
	go call()
	synctest.Wait()
	s.term.runLeaderTasks(s.ctx)
	synctest.Wait()
}
