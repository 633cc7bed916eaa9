package controller

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

var transcriptDir = flag.String("transcripts", "", "a directory for the transcript of each scenario")

const (
	simulatedDrainTimeout = 300 * time.Second
	// restTimeout is how long a scenario may take, including several turns and drains that reach their limits.
	restTimeout = time.Hour
)

// TestScenarios mixes traffic, published events, concurrency limits, autoscaling, commands, groups, idle checks,
// rollouts, failures and changes of leader. It checks that:
//   - no replica stops with a request open before a limit has passed
//   - a replica that serves a client, or returns to service, has missed no event, except in the last step of its drain
//   - events prolong a restart, and its hold on new calls, only by the deliveries in progress at its last step
//   - steady callers get the replicas that their target asks for
//   - the members of a group never overlap
//   - everything comes to rest
//
// A seed always gives the same decisions and actions. To see what a change does to them, run this before and after it,
// and compare the directories:
//
//	SLIMFAAS_FULL=1 go test ./internal/controller -run TestScenarios -transcripts DIR
func TestScenarios(t *testing.T) {
	t.Parallel()
	var completedDrains uint64
	var eventsDuringDrains, satisfiedPools int
	for seed := range scenarioCount() {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScenario(t, seed, (*scenario).generate)
				defer s.endTerm()
				s.run()
				completedDrains += s.term.Totals().CompletedDrains
				eventsDuringDrains += s.eventsDuringDrains
				satisfiedPools += s.satisfiedPools
				if *transcriptDir == "" {
					return
				}
				if err := os.WriteFile(filepath.Join(*transcriptDir, fmt.Sprint(seed)), s.transcript, 0o600); err != nil {
					t.Fatal(err)
				}
			})
		})
	}
	t.Logf("%d drains, %d events for draining replicas, %d pools of callers that got their replicas",
		completedDrains, eventsDuringDrains, satisfiedPools)
	if completedDrains == 0 || eventsDuringDrains == 0 || satisfiedPools == 0 {
		t.Error("want some of each, or else the scenarios show nothing")
	}
}

func scenarioCount() uint64 {
	switch {
	case os.Getenv("SLIMFAAS_FULL") != "":
		return 1000
	case testing.Short():
		return 40
	}
	return 200
}

// scenario plays everything around a leaderTerm, including its loop, one step at a time.
type scenario struct {
	orchestrator.Orchestrator // nil: only Scale is called
	nopDeps

	t         *testing.T
	startedAt time.Time
	events    []scenarioEvent // those still to come

	term        *leaderTerm
	ctx         context.Context // ends with the term
	cancel      context.CancelFunc
	epoch       uint64
	isFirstPass bool
	responses   []scenarioEvent // results of the term's tasks that are under way

	workloadSet *workload.Set
	loads       *demand.Loads
	table       map[string]*wire.FunctionRecord
	overrides   []*wire.Override
	lastWakeAt  map[string]time.Time
	calls       []*simulatedCall
	sequence    uint64
	reportedAt  time.Time
	pools       []*callerPool

	drainingSince     map[string]time.Time // by function and incarnation
	operatorDeadlines map[string][]operatorDeadline

	eventsDuringDrains, satisfiedPools int

	mu           sync.Mutex // guards workloads against the term's tasks
	workloads    []*simulatedWorkload
	notesMu      sync.Mutex
	notes        []string // of the current step
	explanations map[string]string
	transcript   []byte
}

// operatorDeadline is when a --timeout or --force has passed. It covers the replicas that existed when it was given.
type operatorDeadline struct {
	at       time.Time
	replicas []orchestrator.Replica
}

func newScenario(t *testing.T, seed uint64, generate func(*scenario, *rand.Rand)) *scenario {
	s := &scenario{
		t:                 t,
		startedAt:         time.Now(),
		reportedAt:        time.Now(),
		workloadSet:       workload.New(time.Now, slog.New(slog.DiscardHandler)),
		loads:             demand.NewLoads(),
		table:             map[string]*wire.FunctionRecord{},
		lastWakeAt:        map[string]time.Time{},
		drainingSince:     map[string]time.Time{},
		operatorDeadlines: map[string][]operatorDeadline{},
		explanations:      map[string]string{},
	}
	generate(s, rand.New(rand.NewPCG(seed, 0)))
	var workloads []orchestrator.Workload
	for _, w := range s.workloads {
		workloads = append(workloads, w.snapshot())
		s.notef("%s is a %s with %v", w.Name, w.Kind, w.Annotations)
	}
	s.workloadSet.Reset(workloads, nil)
	s.beginTerm()
	return s
}

func (s *scenario) workload(name string) *simulatedWorkload {
	return s.workloads[slices.IndexFunc(s.workloads, func(w *simulatedWorkload) bool { return w.Name == name })]
}

// beginTerm replaces the leader.
func (s *scenario) beginTerm() {
	if s.term != nil {
		s.endTerm()
	}
	s.epoch++
	s.ctx, s.cancel = context.WithCancel(s.t.Context())
	c := New(Options{
		Orchestrator:  s,
		Workloads:     s.workloadSet,
		EdgeLoads:     s.loads,
		QueueDemand:   demand.NewQueueDemand(),
		Publisher:     publisher.New("scaler-0", ""),
		Bus:           s,
		Waker:         s,
		IdleChecker:   s,
		ReadTable:     s.readTable,
		Log:           slog.New(slog.NewTextHandler(s, nil)),
		DrainTimeouts: drain.Timeouts{Idle: 30 * time.Second, Manual: simulatedDrainTimeout},
	})
	s.term = &leaderTerm{
		Controller:     c,
		holdsLock:      func() bool { return true },
		epoch:          s.epoch,
		startedAt:      time.Now(),
		states:         map[string]*functionState{},
		savedActivity:  map[string]time.Time{},
		activityToSave: map[string]time.Time{},
		results:        make(chan taskResult),
		followsLeader:  s.epoch > 1,
	}
	s.term.inheritFromTable(s.ctx)
	c.Publisher.BeginTerm(s.epoch)
	c.epoch.Store(s.epoch)
	s.isFirstPass = true
	s.readQueue()
}

func (s *scenario) endTerm() {
	s.cancel()
	s.term.tasks.Wait()
	s.responses = nil
}

func (s *scenario) readTable(context.Context, *wire.Version) iter.Seq2[*wire.PullResponse, error] {
	return func(yield func(*wire.PullResponse, error) bool) {
		yield(&wire.PullResponse{Full: true, Records: slices.Collect(maps.Values(s.table))}, nil)
	}
}

func (s *scenario) readQueue() {
	now := time.Now()
	s.term.applySnapshot(queueSnapshot{
		readStartedAt: now,
		readEndedAt:   now,
		response: &wire.CoordinationState{
			NowUnixMs: now.UnixMilli(),
			Overrides: s.overrides,
			Sessions:  []*wire.Session{{Name: "edge-0", Kind: wire.SessionKind_SESSION_KIND_EDGE}},
		},
	})
}

func (s *scenario) run() {
	for !s.isAtRest() {
		if time.Since(s.startedAt) > restTimeout || s.sequence > 20_000 {
			s.t.Errorf("it has not come to rest after %v and %d passes: %v", time.Since(s.startedAt), s.sequence, s.table)
			return
		}
		time.Sleep(time.Until(s.step(time.Now())))
	}
}

// isAtRest reports whether all calls and restarts have ended, and only the replicas run that a minimum needs.
func (s *scenario) isAtRest() bool {
	if len(s.events)+len(s.calls)+len(s.responses)+len(s.pools) > 0 {
		return false
	}
	return !slices.ContainsFunc(s.workloads, func(w *simulatedWorkload) bool {
		e, _ := s.term.explain(time.Now(), w.Name)
		isRestarting := e.Restart != nil && e.Restart.State == statusview.RestartRunning
		hasSurplus := len(w.Replicas) != e.Inputs.ReplicasMin && e.ReasonCode != function.CodeNeededByOthers
		return isRestarting || hasSurplus || len(w.dueAt) > 0 || e.DecidedReplicas != len(w.Replicas) ||
			e.Replicas.Ready != len(w.Replicas)
	})
}

// step lets everything happen that is due, makes one pass, and returns the time of the next step.
func (s *scenario) step(now time.Time) time.Time {
	s.countBusyTime(now)
	s.events = runDue(s.events, now)
	s.responses = runDue(s.responses, now)
	for _, w := range s.workloads {
		if w.advance(now); w.isChanged {
			w.isChanged = false
			s.workloadSet.WorkloadChanged(w.snapshot())
		}
	}
	s.advanceCalls(now)
	s.checkMissedEvents(now)
	s.checkRestartDeadlines(now)
	s.checkPools(now)
	s.reportCalls(now)
	nextPassAt, refreshQueueState := s.term.reconcile(s.ctx, now, s.isFirstPass)
	s.isFirstPass = false
	s.collectResults(now)
	if refreshQueueState || now.Sub(s.term.queueState.readAt) >= queueStateInterval {
		s.readQueue()
	}
	next := earliestAfter(now.Add(queueStateInterval), nextPassAt, now)
	if len(s.notes) > 0 || refreshQueueState {
		next = earliestAfter(next, now.Add(busDebounce), now)
	}
	for _, event := range slices.Concat(s.events, s.responses) {
		next = earliestAfter(next, event.at, now)
	}
	for _, c := range s.calls {
		next = earliestAfter(next, c.endsAt, now)
	}
	for _, w := range s.workloads {
		for _, at := range w.dueAt {
			next = earliestAfter(next, at, now)
		}
	}
	s.flushNotes(now)
	return next
}

// runDue runs the events that are due, and returns the others.
func runDue(events []scenarioEvent, now time.Time) []scenarioEvent {
	return slices.DeleteFunc(events, func(event scenarioEvent) bool {
		if now.Before(event.at) {
			return false
		}
		event.run()
		return true
	})
}

// collectResults waits for the tasks of the last pass, and schedules the delivery of their results.
func (s *scenario) collectResults(now time.Time) {
	synctest.Wait()
	for {
		select {
		case result := <-s.term.results:
			delay := time.Millisecond
			if result.idleCheck == nil {
				delay += s.workload(result.request.Function).responseDelay
			}
			s.responses = append(s.responses, scenarioEvent{now.Add(delay), func() { s.term.handleResult(result) }})
		default:
			return
		}
	}
}

// Publish implements Bus.
func (s *scenario) Publish(_ string, message proto.Message) error {
	record := proto.CloneOf(message.(*wire.RecordAnnouncement).GetRecord())
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noteLastSteps(s.table[record.GetName()], record)
	s.table[record.GetName()] = record
	for _, r := range record.GetReplicas() {
		key := record.GetName() + "/" + r.GetInstance()
		if r.GetState() == wire.ReplicaState_REPLICA_STATE_DRAINING {
			s.drainingSince[key] = cmp.Or(s.drainingSince[key], time.Now())
		} else {
			delete(s.drainingSince, key)
			delete(s.workload(record.GetName()).hasTakenEvent, r.GetInstance())
		}
	}
	record.Specification = nil
	text := ""
	if *transcriptDir != "" { // the library varies its spaces on purpose
		text = strings.Join(strings.Fields(prototext.Format(record)), " ")
	}
	s.notef("%s record %s", record.GetName(), text)
	return nil
}

// checkStop fails the test if the replica has an open request, and no limit has passed.
func (s *scenario) checkStop(w *simulatedWorkload, r *orchestrator.Replica) {
	for _, c := range s.callsOn(w.Name, r.Instance) {
		if !c.isConnection() && !s.mayCut(c) {
			s.t.Errorf("at %v, %s stops with the call that arrived at %v", time.Since(s.startedAt), r.Name,
				c.arrivedAt.Sub(s.startedAt))
		}
	}
}

// mayCut reports whether the drain of a call's replica has passed a limit. An event that arrives during the drain gets
// the whole default limit.
func (s *scenario) mayCut(c *simulatedCall) bool {
	since, isDraining := s.drainingSince[c.function+"/"+c.incarnation]
	if c.isEventOfDrain {
		since = c.arrivedAt
	}
	hasOperatorsLimitPassed := slices.ContainsFunc(s.operatorDeadlines[c.function], func(d operatorDeadline) bool {
		isReplicaOfCall := func(r orchestrator.Replica) bool { return r.Instance == c.incarnation }
		return !time.Now().Before(d.at) && slices.ContainsFunc(d.replicas, isReplicaOfCall)
	})
	return isDraining && (time.Since(since) >= simulatedDrainTimeout || hasOperatorsLimitPassed)
}

// checkStart fails the test if another member of the workload's group has a replica.
func (s *scenario) checkStart(w *simulatedWorkload) {
	const group = "SlimFaas/ExclusiveGroup"
	for _, other := range s.workloads {
		if other != w && w.Annotations[group] != "" && other.Annotations[group] != "" && len(other.Replicas) > 0 {
			s.t.Errorf("at %v, %s starts while %s runs", time.Since(s.startedAt), w.Name, other.Name)
		}
	}
}

// Write receives the controller's log.
func (s *scenario) Write(line []byte) (int, error) {
	_, text, _ := strings.Cut(strings.TrimSpace(string(line)), " ") // without the time
	s.notef("log %s", text)
	return len(line), nil
}

func (s *scenario) notef(format string, args ...any) {
	s.notesMu.Lock()
	defer s.notesMu.Unlock()
	s.notes = append(s.notes, fmt.Sprintf(format, args...))
}

// flushNotes adds the notes of a step and the changed explanations to the transcript, if there is to be one.
func (s *scenario) flushNotes(now time.Time) {
	defer func() { s.notes = nil }()
	if *transcriptDir == "" {
		return
	}
	for _, w := range s.workloads {
		e, _ := s.term.explain(now, w.Name)
		text := fmt.Sprintf("%d %s %q %q %q %q %+v %t %+v %+v %d", e.DecidedReplicas, e.ReasonCode, e.Reason,
			e.WhatWouldChangeIt, e.WaitingFor, e.Warnings, e.Replicas, e.Restarting, e.Restart, e.IdleCheck, len(e.Cuts))
		if text != s.explanations[w.Name] {
			s.explanations[w.Name] = text
			s.notef("%s decision %s", w.Name, text)
		}
	}
	slices.Sort(s.notes) // tasks run in any order
	for _, note := range s.notes {
		s.transcript = fmt.Appendf(s.transcript, "%.3f %s\n", now.Sub(s.startedAt).Seconds(), note)
	}
}
