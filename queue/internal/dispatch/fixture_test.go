package dispatch

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// fixture connects an assigner to a real state machine, without a Raft log, clock or network. The test drives
// every step.
type fixture struct {
	t         testing.TB
	machine   *fsm.Machine
	assigner  *assigner
	now       time.Time
	index     uint64
	lastID    uint64
	functions map[string]Function
}

func newFixture(t testing.TB) *fixture {
	w := &fixture{t: t, machine: fsm.New(), now: time.UnixMilli(1_700_000_000_000), functions: map[string]Function{}}
	w.changeLeader()
	return w
}

// changeLeader rebuilds the assigner from the state machine and the function table, as a new leader does.
func (w *fixture) changeLeader() {
	w.assigner = newAssigner(w.machine, w.now, func(name string) (Function, bool) {
		f, ok := w.functions[name]
		return f, ok
	}, true, Limits{}.withDefaults())
}

// setFunction puts a function into the table, with its concurrency limits and ready replicas. It retries
// status 500 after 10 and 20 seconds.
func (w *fixture) setFunction(name string, limit, perReplica int, replicas ...string) {
	s := specWithRetries([]int{10, 20}, 500)
	s.NumberParallelRequest, s.NumberParallelRequestPerPod = limit, perReplica
	w.functions[name] = Function{Name: name, Spec: s, Ready: replicas}
	w.assigner.setFunction(w.functions[name], true, w.now)
}

// commit applies commands as one log entry, and passes the changes to the assigner.
func (w *fixture) commit(commands ...raftcmd.Command) []fsm.Result {
	w.index++
	results, changes, _ := w.machine.Apply(w.index, raftcmd.Batch{NowUnixMs: w.now.UnixMilli(), Commands: commands})
	w.assigner.applyChanges(w.index, changes, w.now)
	return results
}

// accept submits a call to the named function and returns its ID.
func (w *fixture) accept(name string) raftcmd.ID {
	w.lastID++
	var id raftcmd.ID
	binary.BigEndian.PutUint64(id[8:], w.lastID)
	w.commit(raftcmd.Accept{ID: id, Function: name, Payload: []byte("x")})
	return id
}

func (w *fixture) acceptWith(name string, o raftcmd.AcceptOptions) raftcmd.ID {
	w.lastID++
	var id raftcmd.ID
	binary.BigEndian.PutUint64(id[8:], w.lastID)
	w.commit(raftcmd.Accept{ID: id, Function: name, Payload: []byte("x"), AcceptOptions: o})
	return id
}

// connectEdge opens a session for an edge that can hold capacity grants, and attaches a stream to it.
func (w *fixture) connectEdge(name string, capacity uint32) *session {
	r := w.commit(raftcmd.OpenSession{Name: name, Incarnation: "i", Kind: uint8(wire.SessionKind_SESSION_KIND_EDGE)})
	s := w.assigner.sessions[r[0].Index]
	w.assigner.attachStream(s, &wire.Hello{Capacity: &wire.Capacity{MaxHeld: capacity}}, "queue-0", w.now)
	return s
}

// proposeUntilIdle commits the assigner's batches until it has nothing left to propose.
func (w *fixture) proposeUntilIdle() {
	w.t.Helper()
	for range 1000 {
		w.assigner.tick(w.now)
		b := w.assigner.nextBatch(w.now)
		if len(b.commands) == 0 {
			return
		}
		w.assigner.onBatchCommitted(b, w.commit(b.commands...), w.now)
	}
	w.t.Fatal("the assigner never stops proposing")
}

// sendGrants empties the edge's send queue as the stream's writer would, and returns the grants that were
// sent.
func (w *fixture) sendGrants(s *session) (grants []*attempt) {
	if s.stream == nil {
		return nil
	}
	out := s.stream.outbox
	s.stream.outbox = nil
	for _, item := range out {
		if item.grant != nil && w.assigner.beginSend(item.grant, w.now) {
			w.assigner.markSent(item.grant, w.now)
			grants = append(grants, item.grant)
		}
	}
	return grants
}

// respond reports the function's HTTP status for an attempt, as an edge would.
func (w *fixture) respond(s *session, r *attempt, status uint32) {
	w.assigner.handleResult(s, &wire.TryResult{Id: r.ID[:], Fence: r.Fence, Outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, Status: status}, w.now)
}

func (w *fixture) getCall(id raftcmd.ID) fsm.Call {
	c, _ := w.machine.Call(id)
	return c
}

// advanceClock advances the clock by d, renews the sessions in alive, and commits whatever has become due.
func (w *fixture) advanceClock(d time.Duration, alive ...*session) {
	w.now = w.now.Add(d)
	for _, s := range alive {
		s.lastSeen = w.now
	}
	w.proposeUntilIdle()
}
