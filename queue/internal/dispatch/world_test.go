package dispatch

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// world is an assigner on a real state machine, without log, clock or network: every step is the test's.
type world struct {
	t         testing.TB
	machine   *fsm.Machine
	assigner  *assigner
	now       time.Time
	index     uint64
	ids       uint64
	functions map[string]Function
}

func newWorld(t testing.TB) *world {
	w := &world{t: t, machine: fsm.New(), now: time.UnixMilli(1_700_000_000_000), functions: map[string]Function{}}
	w.newLeader()
	return w
}

// newLeader is a new leader with the same state and the same table.
func (w *world) newLeader() {
	w.assigner = newAssigner(w.machine, w.now, func(name string) (Function, bool) {
		f, ok := w.functions[name]
		return f, ok
	}, true, Limits{}.complete())
}

func (w *world) function(name string, limit, perReplica int, replicas ...string) {
	s := specification([]int{10, 20}, 500)
	s.NumberParallelRequest, s.NumberParallelRequestPerPod = limit, perReplica
	w.functions[name] = Function{Name: name, Spec: s, Ready: replicas}
	w.assigner.setFunction(w.functions[name], true, w.now)
}

// commit applies commands as the log would.
func (w *world) commit(commands ...raftcmd.Command) []fsm.Result {
	w.index++
	results, changes, _ := w.machine.Apply(w.index, raftcmd.Batch{NowUnixMs: w.now.UnixMilli(), Commands: commands})
	w.assigner.apply(w.index, changes, w.now)
	return results
}

func (w *world) accept(name string) raftcmd.ID {
	w.ids++
	var id raftcmd.ID
	binary.BigEndian.PutUint64(id[8:], w.ids)
	w.commit(raftcmd.Accept{ID: id, Function: name, Payload: []byte("x")})
	return id
}

func (w *world) acceptWith(name string, o raftcmd.AcceptOptions) raftcmd.ID {
	w.ids++
	var id raftcmd.ID
	binary.BigEndian.PutUint64(id[8:], w.ids)
	w.commit(raftcmd.Accept{ID: id, Function: name, Payload: []byte("x"), AcceptOptions: o})
	return id
}

func (w *world) edge(name string, capacity uint32) *session {
	r := w.commit(raftcmd.OpenSession{Name: name, Incarnation: "i", Kind: uint8(wire.SessionKind_SESSION_KIND_EDGE)})
	s := w.assigner.sessions[r[0].Index]
	w.assigner.attach(s, &wire.Hello{Capacity: &wire.Capacity{MaxHeld: capacity}}, "queue-0", w.now)
	return s
}

// propose until there is nothing more to.
func (w *world) propose() {
	w.t.Helper()
	for range 1000 {
		w.assigner.tick(w.now)
		b := w.assigner.batch(w.now)
		if len(b.commands) == 0 {
			return
		}
		w.assigner.committed(b, w.commit(b.commands...), w.now)
	}
	w.t.Fatal("the assigner never rests")
}

// sent takes what goes to the edge, and sends it.
func (w *world) sent(s *session) (grants []*attempt) {
	if s.link == nil {
		return nil
	}
	out := s.link.out
	s.link.out = nil
	for _, x := range out {
		if x.grant != nil && w.assigner.valid(x.grant, w.now) {
			w.assigner.wasSent(x.grant, w.now)
			grants = append(grants, x.grant)
		}
	}
	return grants
}

func (w *world) answer(s *session, r *attempt, status uint32) {
	w.assigner.result(s, &wire.TryResult{Id: r.ID[:], Fence: r.Fence, Outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, Status: status}, w.now)
}

func (w *world) state(id raftcmd.ID) fsm.Call {
	c, _ := w.machine.Call(id)
	return c
}

func (w *world) pass(d time.Duration, alive ...*session) {
	w.now = w.now.Add(d)
	for _, s := range alive {
		s.seen = w.now
	}
	w.propose()
}
