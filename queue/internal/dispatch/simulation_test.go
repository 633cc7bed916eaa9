package dispatch

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/priority"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

type callBehavior int

const (
	succeeds callBehavior = iota
	crashesReplica
	neverResponds
	alwaysBusy
	dropsConnection // but the replica keeps running
	callsBack
	// These succeed from their second attempt.
	failsOnce
	callsBackWithError
	callsBackLate
)

// Healthy calls all succeed among bad ones, for random mixes, limits and timings, and across changes of the leader,
// whose function table may be late. Each subtest is named after its seed. There are 60 mixes, or 1,000 with
// SLIMFAAS_FULL=1.
func TestSimulatedBadCallsHarmNoOthers(t *testing.T) {
	testkit.SkipUnderRace(t) // CPU-heavy, and each simulation has one goroutine
	t.Parallel()
	seeds := uint64(60)
	maxHealthy := 300
	if testing.Short() {
		seeds = 10
	}
	if os.Getenv("SLIMFAAS_FULL") == "1" {
		seeds = 1000
		maxHealthy = 10_000
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			s := newSimulation(t, seed)
			s.scheduleFailovers()
			s.submit(succeeds, 1+s.IntN(maxHealthy))
			for _, behavior := range []callBehavior{
				crashesReplica, neverResponds, alwaysBusy, dropsConnection, callsBack, failsOnce, callsBackWithError,
				callsBackLate,
			} {
				s.submit(behavior, s.IntN(11))
			}
			s.run()
			s.checkInvariants(seed)
			s.checkFinalStates()
		})
	}
}

// Among failing calls and across changes of the leader, each key keeps its order and attempts keep their distance.
func TestSimulatedOrderAndRate(t *testing.T) {
	testkit.SkipUnderRace(t) // the detector makes the simulation too slow
	t.Parallel()
	seeds := uint64(40)
	if testing.Short() {
		seeds = 8
	}
	if os.Getenv("SLIMFAAS_FULL") == "1" {
		seeds = 1000
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			s := newSimulation(t, seed)
			s.scheduleFailovers()
			s.keyCount = s.Uint64N(20)
			s.setRateLimit([]function.RateLimit{"", "50/1s", "100/1m", "1/10s"}[s.IntN(4)])
			s.submit(succeeds, 1+s.IntN(300))
			for _, behavior := range []callBehavior{crashesReplica, neverResponds, dropsConnection, failsOnce, callsBackLate} {
				s.submit(behavior, s.IntN(11))
			}
			s.run()
			s.checkInvariants(seed)
			s.checkFinalStates()
		})
	}
}

// While no replica crashes, no call waits beside a free slot, whatever the others do.
func TestSimulatedFailuresDelayNoOthers(t *testing.T) {
	t.Parallel()
	seeds := uint64(10)
	if os.Getenv("SLIMFAAS_FULL") == "1" {
		seeds = 1000
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			s := newSimulation(t, seed)
			s.maxWait = 0
			s.arrivalPeriod = 30 * time.Second
			s.submit(succeeds, 100)
			s.submit(dropsConnection, 1)
			for _, behavior := range []callBehavior{neverResponds, callsBack, failsOnce, callsBackLate} {
				s.submit(behavior, s.IntN(4))
			}
			s.run()
			s.checkFinalStates()
		})
	}
}

type simulatedEvent struct {
	at time.Time
	do func()
}

// simulation plays an edge and the replicas of the function f against the real assigner and state machine.
type simulation struct {
	*fixture
	*rand.Rand
	edge                      *session
	events                    priority.Heap[simulatedEvent]
	retryAfter, arrivalPeriod time.Duration
	behaviors                 map[raftcmd.ID]callBehavior
	callsToFinish             uint64
	inFlight                  map[string][]*attempt
	isDown                    map[string]bool
	wasLost                   map[raftcmd.ID]bool
	timesSent                 map[raftcmd.ID]uint32
	keyCount                  uint64
	predecessors              map[raftcmd.ID]raftcmd.ID // the previous call with the same key
	lastOfKey                 map[uint64]raftcmd.ID
	lastSentAt                time.Time
	// maxWait is how long a replica may leave a slot unused while a new call waits, and unusedSince since when it does.
	maxWait     time.Duration
	unusedSince map[string]time.Time
}

func newSimulation(t *testing.T, seed uint64) *simulation {
	t.Helper()
	s := &simulation{
		fixture:      newFixture(t),
		Rand:         rand.New(rand.NewPCG(seed, 3)),
		events:       priority.New(func(a, b simulatedEvent) bool { return a.at.Before(b.at) }),
		behaviors:    map[raftcmd.ID]callBehavior{},
		inFlight:     map[string][]*attempt{},
		isDown:       map[string]bool{},
		wasLost:      map[raftcmd.ID]bool{},
		timesSent:    map[raftcmd.ID]uint32{},
		predecessors: map[raftcmd.ID]raftcmd.ID{},
		lastOfKey:    map[uint64]raftcmd.ID{},
		maxWait:      5*time.Second + 2*crashSettleTime,
		unusedSince:  map[string]time.Time{},
	}
	s.retryAfter = []time.Duration{0, time.Second, 5 * time.Second, maxRetryAfter}[s.IntN(4)]
	s.arrivalPeriod = []time.Duration{time.Millisecond, time.Minute, 10 * time.Minute}[s.IntN(3)]
	s.setFunction("f", 1+s.IntN(30), 1+s.IntN(15), []string{"f-0", "f-1", "f-2"}[:1+s.IntN(3)]...)
	config := &s.functions["f"].Spec.Configuration.DefaultAsync
	config.TimeoutRetries = [][]int{{2, 4, 8}, {0}, {1, 1}}[s.IntN(3)]
	config.HttpTimeout = 1 + s.IntN(120)
	config.HttpStatusRetries = []int{409, 500} // unlike the defaults
	s.edge = s.connectEdge("edge-0", 100)
	return s
}

func (s *simulation) scheduleFailovers() {
	for range s.IntN(4) {
		s.after(s.upTo(min(s.arrivalPeriod+5*time.Second, 5*time.Minute)), s.failOverNow)
	}
	s.after(s.upTo(5*time.Minute), s.failOverNow)
}

func (s *simulation) failOverNow() {
	if s.isTableLate {
		return // the simulated edge does not resend its results
	}
	s.isTableLate = s.IntN(2) == 0
	s.edge = s.failOver(s.edge)
	clear(s.unusedSince)
	if s.isTableLate {
		s.after(s.upTo(3*time.Minute), s.syncTable)
	}
}

func (s *simulation) upTo(d time.Duration) time.Duration {
	return time.Duration(1 + s.Int64N(int64(d)))
}

func (s *simulation) after(d time.Duration, do func()) {
	s.events.Push(simulatedEvent{s.now.Add(d), do})
}

func (s *simulation) submit(behavior callBehavior, count int) {
	for range count {
		s.after(s.upTo(s.arrivalPeriod), func() {
			if s.keyCount > 0 {
				s.orderingKey = s.Uint64N(s.keyCount + 1)
			}
			id := s.acceptCall("f")
			s.behaviors[id] = behavior
			if previous, ok := s.lastOfKey[s.orderingKey]; ok && s.orderingKey != 0 {
				s.predecessors[id] = previous
			}
			s.lastOfKey[s.orderingKey] = id
		})
	}
	if behavior != alwaysBusy {
		s.callsToFinish += uint64(count)
	}
}

func (s *simulation) run() {
	for deadline := s.now.Add(8 * time.Hour); !s.isDone(); {
		if s.now.After(deadline) {
			s.t.Fatalf("calls never finish: %+v", s.machine.CountersOf("f"))
		}
		s.now = s.assigner.nextTickTime()
		if s.events.Len() > 0 && !s.events.Top().at.After(s.now) {
			event := s.events.Pop()
			s.now = event.at
			event.do()
		}
		s.advanceClock(0, s.edge)
		for _, att := range s.sendGrants(s.edge) {
			s.deliver(att)
		}
		s.checkWaits()
	}
}

func (s *simulation) isDone() bool {
	if n := s.machine.CountersOf("f"); n.Succeeded+n.Dead < s.callsToFinish || n.Queued > 0 {
		return false
	}
	var finished uint64
	for id, behavior := range s.behaviors {
		if behavior != alwaysBusy && s.getCall(id).FinishedUnixMs != 0 {
			finished++
		}
	}
	return finished == s.callsToFinish
}

func (s *simulation) deliver(att *attempt) {
	s.endWait(att.Replica)
	if s.isDown[att.Replica] {
		s.after(time.Millisecond, func() { s.report(s.edge, att, connectionRefused()) })
		return
	}
	s.timesSent[att.ID]++
	s.checkOrderAndRate(att)
	s.inFlight[att.Replica] = append(s.inFlight[att.Replica], att)
	s.checkIsolation(s.inFlight[att.Replica])
	duration := s.upTo(300 * time.Millisecond)
	result := &wire.TryResult{Outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, Status: 200}
	behavior := s.behaviors[att.ID]
	if behavior >= failsOnce && att.Attempts > 1 {
		behavior = succeeds
	}
	switch behavior {
	case dropsConnection:
		result = noResponse(wire.ReasonConnectionClosed)
	case failsOnce:
		result.Status = 409
	case callsBack, callsBackWithError, callsBackLate:
		result.Status = statusAccepted
	case neverResponds:
		duration = attemptTimeout(att.spec)
		result = noResponse("no response in time")
	case alwaysBusy:
		result.Status = 429
		result.RetryAfterMs = uint64(s.retryAfter.Milliseconds())
	}
	s.after(duration, func() {
		switch i := slices.Index(s.inFlight[att.Replica], att); {
		case i < 0: // lost in a crash
		case s.behaviors[att.ID] == crashesReplica:
			s.crash(att.Replica)
		default:
			s.inFlight[att.Replica] = slices.Delete(s.inFlight[att.Replica], i, i+1)
			delete(s.wasLost, att.ID) // a new leader knows only the last result
			s.report(s.edge, att, result)
			s.scheduleCallback(att, behavior)
		}
	})
}

func (s *simulation) scheduleCallback(att *attempt, behavior callBehavior) {
	delay := s.upTo(500 * time.Millisecond)
	switch behavior {
	case callsBack, callsBackWithError:
		s.after(delay, func() { s.callBack(att, behavior == callsBack) })
	case callsBackLate:
		s.after(attemptTimeout(att.spec)+delay, func() {
			if s.getCall(att.ID).State != fsm.Delayed {
				return
			}
			s.callBack(att, true)
			s.wantState("after a late success, the call", att.ID, fsm.Succeeded)
		})
	}
}

// checkWaits measures how long new calls wait although a replica could take them.
func (s *simulation) checkWaits() {
	q := s.assigner.queues["f"]
	if q == nil || s.isTableLate || q.rate.limit != "" {
		return
	}
	_, isCallDue := q.peek(&q.dueCalls)
	for _, replica := range []string{"f-0", "f-1", "f-2"} {
		hasSlot := q.usedSlots < q.Spec.NumberParallelRequest && q.slotsByReplica[replica] < q.configuredReplicaLimit()
		isUp := q.isReplicaReady(replica) && !s.isDown[replica] && !s.now.Before(q.skipReplicaUntil[replica])
		isAlone := s.maxWait > 0 && q.runsLastAttempt(replica)
		if !isCallDue || !hasSlot || !isUp || isAlone || len(q.throttles) > 0 {
			s.endWait(replica)
		} else if s.unusedSince[replica].IsZero() {
			s.unusedSince[replica] = s.now
		}
	}
}

func (s *simulation) endWait(replica string) {
	if since, ok := s.unusedSince[replica]; ok && s.now.Sub(since) > s.maxWait {
		s.t.Fatalf("calls waited for %s beside a free slot of %s, want at most %s", s.now.Sub(since), replica, s.maxWait)
	}
	delete(s.unusedSince, replica)
}

// crash drops the replica's connections. The function table shows the crash late, or not at all.
func (s *simulation) crash(replica string) {
	for _, att := range s.inFlight[replica] {
		if len(s.inFlight[replica]) > 1 {
			s.wasLost[att.ID] = true
		}
		s.after(s.upTo(5*time.Millisecond), func() { s.report(s.edge, att, noResponse(wire.ReasonConnectionReset)) })
	}
	s.inFlight[replica] = nil
	s.isDown[replica] = true
	downtime := s.upTo(30 * time.Second)
	if s.IntN(3) > 0 {
		s.after(s.upTo(downtime), func() { s.updateTable(replica) })
	}
	s.after(downtime, func() {
		s.isDown[replica] = false
		s.updateTable(replica)
	})
}

func (s *simulation) updateTable(replica string) {
	f := s.functions["f"]
	f.ReadyReplicas = slices.DeleteFunc(slices.Clone(f.ReadyReplicas), func(name string) bool { return name == replica })
	if !s.isDown[replica] {
		f.ReadyReplicas = append(f.ReadyReplicas, replica)
	}
	s.functions["f"] = f
	if !s.isTableLate {
		s.assigner.setFunction(f, true, s.now)
	}
}

func (s *simulation) checkOrderAndRate(att *attempt) {
	if previous, ok := s.predecessors[att.ID]; ok && s.getCall(previous).FinishedUnixMs == 0 {
		s.t.Fatalf("call %d starts before the end of %+v", att.Seq, s.getCall(previous))
	}
	interval, _ := att.spec.Configuration.DefaultAsync.RateLimit.Interval()
	if gap := s.now.Sub(s.lastSentAt); interval > 0 && gap < interval-timerTolerance {
		s.t.Fatalf("call %d starts %s after the previous attempt, want %s", att.Seq, gap, interval)
	}
	s.lastSentAt = s.now
}

func (s *simulation) checkIsolation(onReplica []*attempt) {
	lostCount := 0
	for i, att := range onReplica {
		if !s.wasLost[att.ID] || att.Attempts < min(3, att.MaxAttempts) {
			continue
		}
		lostCount++
		if att.Attempts < att.MaxAttempts {
			continue
		}
		if i < len(onReplica)-1 {
			s.t.Fatalf("a call joins the last attempt of lost call %d", att.Seq)
		}
		if i > 0 && s.now.Sub(onReplica[i-1].startedAt) < 5*time.Second {
			s.t.Fatalf("the last attempt of lost call %d has not waited for its replica", att.Seq)
		}
	}
	if lostCount > 1 {
		s.t.Fatalf("%d lost calls run on one replica, want at most 1", lostCount)
	}
}

func (s *simulation) checkFinalStates() {
	for id, behavior := range s.behaviors {
		if behavior == alwaysBusy {
			continue
		}
		c := s.getCall(id)
		// A call that has used up its only retry by itself has none left for a crash.
		hadNoRetryLeft := behavior >= failsOnce && c.MaxAttempts == 2 && isDroppedConnection(c.LastError)
		wantSuccess := (behavior == succeeds || behavior >= callsBack) && !hadNoRetryLeft
		if got := c.State == fsm.Succeeded; got != wantSuccess {
			s.t.Fatalf("call with behavior %d: succeeded = %t, want %t: %+v", behavior, got, wantSuccess, c)
		}
		if c.Attempts != s.timesSent[id] {
			s.t.Fatalf("call with behavior %d: Attempts = %d, want %d, one for each request: %+v",
				behavior, c.Attempts, s.timesSent[id], c)
		}
		if c.Attempts > c.MaxAttempts {
			s.t.Fatalf("call with behavior %d: Attempts = %d, want at most %d: %+v", behavior, c.Attempts, c.MaxAttempts, c)
		}
	}
	q := s.assigner.queues["f"]
	unfinished, _, _ := s.machine.CallCounts()
	if n := max(len(q.refusals), len(q.refusedPositions), len(q.interruptedCalls)); n > unfinished {
		s.t.Errorf("%d calls are tracked, but only %d are unfinished", n, unfinished)
	}
}
