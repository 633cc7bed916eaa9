package dispatch

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// fixture connects an assigner, the leader's scheduling logic, to a real state machine, without a Raft log,
// clock or network. The test drives every step.
type fixture struct {
	t            testing.TB
	machine      *fsm.Machine
	assigner     *assigner
	now          time.Time
	lastLogIndex uint64
	lastCallID   uint64
	functions    map[string]Function
	orderingKey  uint64 // of the calls that are accepted next
	isTableLate  bool   // the leader does not know the functions yet
}

func newFixture(t testing.TB) *fixture {
	fx := &fixture{
		t:         t,
		machine:   fsm.New(worker.Kind),
		now:       time.UnixMilli(1_700_000_000_000),
		functions: map[string]Function{},
	}
	fx.changeLeader()
	return fx
}

// changeLeader rebuilds the assigner from the state machine and the function table, as a new leader does.
func (fx *fixture) changeLeader() {
	fx.assigner = newAssigner(fx.machine, fx.now, func(name string) (Function, bool) {
		if fx.isTableLate {
			return Function{Name: name}, false
		}
		f, ok := fx.functions[name]
		return f, ok
	}, !fx.isTableLate, Limits{}.withDefaults())
}

// failOver changes the leader, and returns the edge's session with the new one.
func (fx *fixture) failOver(edge *session) *session {
	fx.changeLeader()
	edge = fx.assigner.sessions[edge.ID]
	fx.assigner.attachStream(edge, &wire.Hello{Capacity: &wire.Capacity{MaxHeld: 100}}, "queue-1", fx.now)
	return edge
}

func (fx *fixture) syncTable() {
	fx.isTableLate = false
	fx.assigner.markTableSynced(fx.now)
}

// callBack sends the callback for the call of an attempt.
func (fx *fixture) callBack(att *attempt, success bool) {
	report := CallbackReport(att.ID, att.Function, success)
	if command, _ := fx.assigner.prepareReport(fx.machine, report, fx.now); command != nil {
		fx.commit(command)
	}
}

// setFunction puts a function into the function table, with its concurrency limits and ready replicas. Calls
// to it that get status 500 are retried after 10 seconds, and then after 20.
func (fx *fixture) setFunction(name string, limit, limitPerReplica int, replicas ...string) {
	s := specWithRetries([]int{10, 20}, 500)
	s.NumberParallelRequest = limit
	s.NumberParallelRequestPerPod = limitPerReplica
	fx.functions[name] = Function{Name: name, Spec: s, ReadyReplicas: replicas}
	// true means that the function is in the table, as opposed to removed from it.
	fx.assigner.setFunction(fx.functions[name], true, fx.now)
}

// commit applies commands as one log entry, and passes the changes to the assigner.
func (fx *fixture) commit(commands ...raftcmd.Command) []fsm.Result {
	fx.lastLogIndex++
	results, changes, _ := fx.machine.Apply(fx.lastLogIndex, raftcmd.Batch{
		NowUnixMs: fx.now.UnixMilli(),
		Commands:  commands,
	})
	fx.assigner.applyChanges(fx.lastLogIndex, changes, fx.now)
	return results
}

// acceptCall submits a call to the named function and returns its ID.
func (fx *fixture) acceptCall(name string) raftcmd.ID {
	fx.lastCallID++
	var id raftcmd.ID
	binary.BigEndian.PutUint64(id[8:], fx.lastCallID)
	fx.commit(raftcmd.Accept{ID: id, Function: name, Payload: []byte("x"), OrderingKey: fx.orderingKey})
	return id
}

func (fx *fixture) acceptCallWithOptions(name string, options raftcmd.AcceptOptions) raftcmd.ID {
	fx.lastCallID++
	var id raftcmd.ID
	binary.BigEndian.PutUint64(id[8:], fx.lastCallID)
	fx.commit(raftcmd.Accept{
		ID:            id,
		Function:      name,
		Payload:       []byte("x"),
		AcceptOptions: options,
		OrderingKey:   fx.orderingKey,
	})
	return id
}

// connectEdge opens a session for an edge and attaches a stream to it. The edge can make up to capacity attempts at a
// time.
func (fx *fixture) connectEdge(name string, capacity uint32) *session {
	r := fx.commit(raftcmd.OpenSession{Name: name, Incarnation: "i", Kind: uint8(wire.SessionKind_SESSION_KIND_EDGE)})
	s := fx.assigner.sessions[r[0].IssuedID]
	fx.assigner.attachStream(s, &wire.Hello{Capacity: &wire.Capacity{MaxHeld: capacity}}, "queue-0", fx.now)
	return s
}

// proposeUntilIdle commits the assigner's batches until it has nothing left to propose.
func (fx *fixture) proposeUntilIdle() {
	fx.t.Helper()
	for range 1000 {
		fx.assigner.tick(fx.now)
		b := fx.assigner.takeBatch(fx.now)
		if len(b.commands) == 0 {
			return
		}
		fx.assigner.onBatchCommitted(b, fx.commit(b.commands...), fx.now)
	}
	fx.t.Fatal("the assigner never stops proposing")
}

// sendGrants empties the edge's send queue as the stream's writer would, and returns the grants in it: the
// attempts that the edge was told to make.
func (fx *fixture) sendGrants(s *session) (grants []*attempt) {
	if s.stream == nil {
		return nil
	}
	outbox := s.stream.outbox
	s.stream.outbox = nil
	for _, item := range outbox {
		if item.grant != nil && fx.assigner.tryBeginSend(item.grant, fx.now) {
			fx.assigner.markSent(item.grant, fx.now)
			grants = append(grants, item.grant)
		}
	}
	return grants
}

// respond reports the function's HTTP status for an attempt, as an edge would.
func (fx *fixture) respond(s *session, att *attempt, status uint32) {
	fx.assigner.handleResult(s, &wire.TryResult{
		Id:      att.ID[:],
		Fence:   att.Fence,
		Outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED,
		Status:  status,
	}, fx.now)
}

func (fx *fixture) getCall(id raftcmd.ID) fsm.Call {
	c, _ := fx.machine.Call(id)
	return c
}

// advanceClock advances the clock by d, keeps liveSessions from expiring, and commits whatever has become
// due.
func (fx *fixture) advanceClock(d time.Duration, liveSessions ...*session) {
	fx.now = fx.now.Add(d)
	for _, s := range liveSessions {
		s.lastSeenAt = fx.now
	}
	fx.proposeUntilIdle()
}

// wantState checks the state of a call and returns the call. subject names it in the failure message.
func (fx *fixture) wantState(subject string, id raftcmd.ID, want fsm.State) fsm.Call {
	fx.t.Helper()
	c := fx.getCall(id)
	if c.State != want {
		fx.t.Fatalf("%s is %s, want %s: %+v", subject, stateName(c.State), stateName(want), c)
	}
	return c
}

// wantAttempts checks how many attempts a call has used, including one in progress.
func (fx *fixture) wantAttempts(id raftcmd.ID, want uint32) {
	fx.t.Helper()
	if got := fx.getCall(id).Attempts; got != want {
		fx.t.Fatalf("call %s has used %d attempts, want %d", id, got, want)
	}
}

// wantOnlyGrant sends the edge its grants, checks that the only one is for the given call, and returns it.
func (fx *fixture) wantOnlyGrant(edge *session, id raftcmd.ID) *attempt {
	fx.t.Helper()
	grants := fx.sendGrants(edge)
	if len(grants) != 1 {
		fx.t.Fatalf("edge %q got %d grants, want one for call %s", edge.Name, len(grants), id)
	}
	if grants[0].ID != id {
		fx.t.Fatalf("edge %q got a grant for call %s, want %s", edge.Name, grants[0].ID, id)
	}
	return grants[0]
}

// wantSlotsReleased checks that nothing counts against the function's concurrency or the edge's capacity.
func (fx *fixture) wantSlotsReleased(function string, edge *session) {
	fx.t.Helper()
	if got := fx.assigner.queues[function].usedSlots; got != 0 {
		fx.t.Fatalf("function %s uses %d slots, want 0", function, got)
	}
	if edge.load != 0 {
		fx.t.Fatalf("load of edge %q = %d, want 0", edge.Name, edge.load)
	}
}
