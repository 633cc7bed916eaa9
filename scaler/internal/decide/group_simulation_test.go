package decide_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// The simulation counts time in steps of one second.
const (
	simulatedDrainTimeout = 4
	simulatedSteps        = 60 // during which calls arrive
	// simulatedPassDelays is the number of steps that one turn loses because a pass sees only the previous step.
	simulatedPassDelays = 2
)

// simulatedMember is a member with its replica and its callers.
type simulatedMember struct {
	decide.Function
	startSteps, stopSteps int
	callChance            float64
	crashes               bool // it never becomes ready
	isBusyWithCalls       bool // its idle check also reports calls in progress, other than streams
	isBusyAfterDrain      bool
	hadOwnWork            bool // its idle check has reported work of its own since it was told to stop
	hasProcess            bool
	readyIn, endsIn       int
	drainedFor            int   // 0 unless it is draining
	busyFor               int   // remaining steps in which its idle check reports work
	waited                []int // for each waiting call, the steps that count toward the bound
	running               []int // the remaining steps of each call in progress
}

// groupSimulation runs one group under a random schedule of calls, background work and leader changes.
type groupSimulation struct {
	*rand.Rand
	now      time.Time
	groups   decide.Groups
	members  []*simulatedMember
	bound    int // the documented longest wait
	switches int
}

func newGroupSimulation(seed uint64) *groupSimulation {
	s := &groupSimulation{Rand: rand.New(rand.NewPCG(seed, 0)), now: time.Unix(1e9, 0)}
	longestTurn, longestLead := 0, 0
	for i := range 2 + s.IntN(3) {
		spec, minStay, maxWait := function.Default(), 1+s.IntN(4), 1+s.IntN(8)
		spec.TimeoutSecondBeforeSetReplicasMin = 1 + s.IntN(30)
		spec.Group = &function.Group{
			Name:    "gpu",
			MinStay: time.Duration(minStay) * time.Second,
			MaxWait: time.Duration(maxWait) * time.Second,
		}
		spec.IdleCheck = &function.IdleCheck{}
		m := &simulatedMember{
			Function:        decide.Function{Name: fmt.Sprint("m", i), Spec: &spec},
			startSteps:      1 + s.IntN(6),
			stopSteps:       1 + s.IntN(3),
			crashes:         s.IntN(20) == 0,
			callChance:      []float64{0.02, 0.2, 1}[s.IntN(3)],
			isBusyWithCalls: s.IntN(2) == 0,
		}
		s.members = append(s.members, m)
		longestTurn = max(longestTurn, m.startSteps+minStay+simulatedDrainTimeout+m.stopSteps+simulatedPassDelays)
		longestLead = max(longestLead, max(maxWait, simulatedDrainTimeout+m.stopSteps)+m.startSteps+simulatedPassDelays)
	}
	s.bound = longestLead + (len(s.members)-1)*longestTurn
	return s
}

// step runs one pass and one second. It returns an error if exclusion or the bound on waiting is violated.
func (s *groupSimulation) step(hasArrivals bool) error {
	s.now = s.now.Add(time.Second)
	if hasArrivals && s.IntN(100) == 0 { // a new leader remembers nothing, so the bound starts again
		s.groups = decide.Groups{}
		for _, m := range s.members {
			clear(m.waited)
		}
	}
	var functions []*decide.Function
	var members []decide.Member
	isKeptByIdleCheck := false
	for _, m := range s.members {
		if hasArrivals && s.Float64() < m.callChance {
			m.waited = append(m.waited, 0)
		}
		m.advance(s.now, s.Rand)
		functions = append(functions, &m.Function)
		members = append(members, decide.Member{
			Function:         &m.Function,
			HasProcess:       m.hasProcess,
			FailsToStart:     m.crashes,
			IsBusyAfterDrain: m.isBusyAfterDrain,
		})
		isKeptByIdleCheck = isKeptByIdleCheck || m.hadOwnWork
	}
	evaluator := decide.NewEvaluator(s.now, functions)
	turns := s.groups.Plan(evaluator, members, decide.GroupLimits{})
	decisions := make([]decide.Decision, len(s.members))
	for i, m := range s.members {
		m.Turn = new(turns[m.Name])
		decisions[i] = evaluator.Decide(&m.Function)
	}
	for i, m := range s.members {
		if err := s.act(m, decisions[i]); err != nil {
			return err
		}
		for j := range m.waited {
			if !isKeptByIdleCheck {
				m.waited[j]++
			}
		}
		if len(m.waited) > 0 && !m.crashes && m.waited[0] > s.bound {
			return fmt.Errorf("a call to %s has waited %ds, but the bound is %ds: %s",
				m.Name, m.waited[0], s.bound, decisions[i].Reason)
		}
	}
	return nil
}

// act carries out a decision, as the controller and the orchestrator would.
func (s *groupSimulation) act(m *simulatedMember, d decide.Decision) error {
	mustStop := d.NeedsIdleCheck
	isBusy := m.isBusy()
	m.HeldByIdleCheck = d.HeldByIdleCheck
	m.hadOwnWork = mustStop && (m.hadOwnWork || m.busyFor > 0)
	m.isBusyAfterDrain = false
	switch {
	case d.Replicas > m.DesiredReplicas:
		for _, other := range s.members {
			if other.hasProcess {
				return fmt.Errorf("%s starts while %s runs, want one member at a time", m.Name, other.Name)
			}
		}
		m.DesiredReplicas = d.Replicas
		m.hasProcess = true
		m.readyIn = m.startSteps
		m.DiscoveredOrStartedAt = s.now
		m.UnreadySince = s.now
		s.switches++
	case !mustStop || m.HeldByIdleCheck:
		m.drainedFor = 0
	case len(m.running) > 0 && m.drainedFor < simulatedDrainTimeout:
		m.drainedFor++
	case isBusy:
		m.isBusyAfterDrain = true
	default:
		m.DesiredReplicas = 0
		m.ReadyReplicas = 0
		m.drainedFor = 0
		m.running = nil
		m.endsIn = m.stopSteps
	}
	return nil
}

// isBusy returns the result of the member's idle check.
func (m *simulatedMember) isBusy() bool {
	hasShortCalls := slices.ContainsFunc(m.running, func(steps int) bool { return steps < simulatedDrainTimeout })
	return m.busyFor > 0 || m.isBusyWithCalls && hasShortCalls
}

// advance lets one second pass for the member's replica and calls.
func (m *simulatedMember) advance(now time.Time, random *rand.Rand) {
	m.readyIn = m.readyIn - 1
	m.endsIn = m.endsIn - 1
	m.busyFor = m.busyFor - 1
	if m.endsIn == 0 {
		m.hasProcess = false
	}
	if m.readyIn == 0 && m.DesiredReplicas > 0 && !m.crashes {
		m.ReadyReplicas = 1
		m.ReadySince = now
		m.UnreadySince = time.Time{}
	}
	stillRunning := m.running[:0]
	for _, steps := range m.running {
		if steps > 1 {
			stillRunning = append(stillRunning, steps-1)
		}
	}
	m.running = stillRunning
	if m.ReadyReplicas > 0 && m.drainedFor == 0 {
		for range m.waited {
			m.running = append(m.running, []int{1, 1, 2, 3, 1000}[random.IntN(5)]) // the last is a stream
			if random.IntN(200) == 0 {
				m.busyFor = random.IntN(30)
			}
		}
		m.waited = nil
	}
	m.OpenCalls = decide.OpenCalls{InFlight: len(m.running), WaitingForReplica: len(m.waited)}
	m.IdleStates = make([]decide.ReplicaIdleState, m.DesiredReplicas)
	for i := range m.IdleStates {
		m.IdleStates[i].Outcome = decide.IdlePassed
		if m.isBusy() {
			m.IdleStates[i].Outcome = decide.IdleBusy
		}
	}
	if m.OpenCalls.Any() {
		m.LastKnownActivityAt = now
		m.LastObservedActivityAt = now
	}
}

func (s *groupSimulation) hasWaitingCalls() bool {
	for _, m := range s.members {
		if len(m.waited) > 0 && !m.crashes {
			return true
		}
	}
	return false
}

func TestGroupsExcludeAndNeverStarve(t *testing.T) {
	testkit.SkipUnderRace(t) // CPU-heavy, and the simulation has one goroutine
	t.Parallel()
	schedules := 1000
	if os.Getenv("SLIMFAAS_FULL") != "" {
		schedules = 10_000
	} else if testing.Short() {
		schedules = 100
	}
	switches := 0
	for seed := range uint64(schedules) {
		s := newGroupSimulation(seed)
		for step := 0; step < simulatedSteps || s.hasWaitingCalls(); step++ {
			if err := s.step(step < simulatedSteps); err != nil {
				t.Fatalf("seed %d, step %d: %v", seed, step, err)
			}
		}
		switches += s.switches
	}
	if switches < 3*schedules {
		t.Errorf("%d starts in %d schedules, want at least %d for a meaningful simulation", switches, schedules, 3*schedules)
	}
}
