package worker

import (
	"maps"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const keep = 1000

// world is a machine with workers and one edge, and the records that it has written.
type world struct {
	*State
	t       *testing.T
	machine *fsm.Machine
	session uint64
	now     int64
	records map[string][]byte
}

func newWorld(t *testing.T) *world {
	m := fsm.New(Kind)
	w := &world{State: fsm.StateOf[*State](m), t: t, machine: m, now: 5000, records: map[string][]byte{}}
	w.session = w.apply(raftcmd.OpenSession{Name: "edge"}).Index
	return w
}

// apply applies a command, and checks that a node which starts from the records has the same state.
func (w *world) apply(c raftcmd.Command) fsm.Result {
	w.t.Helper()
	results, _, ops := w.machine.Apply(w.machine.Applied()+1, raftcmd.Batch{
		NowUnixMs: w.now, Commands: []raftcmd.Command{c},
	})
	for _, op := range ops {
		if op.Bucket == fsm.BucketKind && op.Value == nil {
			delete(w.records, string(op.Key[1:]))
		} else if op.Bucket == fsm.BucketKind {
			w.records[string(op.Key[1:])] = op.Value
		}
	}
	loaded := Kind.New().(*State)
	for _, key := range slices.Sorted(maps.Keys(w.records)) {
		if err := loaded.Load([]byte(key), w.records[key]); err != nil {
			w.t.Fatal(err)
		}
	}
	same := maps.EqualFunc(loaded.functions, w.functions, func(a, b *function) bool {
		return a.workers == b.workers && proto.Equal(a.record, b.record)
	})
	if !same || loaded.hashSum != w.hashSum || loaded.functionBytes != w.functionBytes || len(loaded.workers) != len(w.workers) {
		w.t.Fatalf("loaded %+v, applied %+v", loaded, w.State)
	}
	return results[0]
}

func (w *world) do(c *wire.WorkerCommand) fsm.Result {
	w.t.Helper()
	c.KeepMs = keep
	return w.apply(raftcmd.ToKind{Kind: Kind.Number, Body: encodeRecord(c)})
}

func (w *world) join(id, namespace, configuration string, want wire.WorkerVerdict) {
	w.t.Helper()
	result := w.do(&wire.WorkerCommand{Join: &wire.WorkerJoin{
		Worker:    &wire.Worker{Id: id, Function: "f", Session: w.session},
		Function:  &wire.WorkerFunction{Name: "f", Namespace: namespace, Fingerprint: []byte(configuration)},
		CallsWait: w.machine.CountersOf("f").Unfinished() > 0,
	}})
	if got := wire.WorkerVerdict(result.Count); got != want {
		w.t.Errorf("%s of %q with %q: %v, want %v", id, namespace, configuration, got, want)
	}
}

const (
	registered    = wire.WorkerVerdict_WORKER_VERDICT_REGISTERED
	different     = wire.WorkerVerdict_WORKER_VERDICT_CONFIGURATION
	someoneElse   = wire.WorkerVerdict_WORKER_VERDICT_NAMESPACE
	statusCreated = 201
)

func TestANameBelongsToItsNamespaceWhileWorkersOrCallsAreThere(t *testing.T) {
	w := newWorld(t)
	w.join("1", "a", "x", registered)
	w.join("1", "a", "x", registered)
	w.join("2", "a", "y", different)
	w.join("2", "b", "x", someoneElse)
	w.apply(raftcmd.Accept{ID: raftcmd.ID{1}, Function: "f"})
	w.do(&wire.WorkerCommand{Leaves: []string{"1", "1", "nobody"}})
	w.join("2", "b", "x", someoneElse)
	w.join("2", "a", "y", registered)
	w.do(&wire.WorkerCommand{Leaves: []string{"2"}})

	w.now += keep
	if stale, list := Expired(w.machine, w.now), w.List(w.now, 0); stale != nil || len(list.GetFunctions()) > 0 {
		t.Errorf("a function whose call waits: %v is stale, %v is listed", stale, list)
	}
	w.join("3", "b", "x", someoneElse)
	w.apply(raftcmd.Cancel{ID: raftcmd.ID{1}})
	w.join("3", "b", "x", registered)
}

func TestWorkersEndWithTheirEdgeAndTheirFunctionLater(t *testing.T) {
	w := newWorld(t)
	w.join("1", "", "", registered)
	with := w.List(w.now, 0)
	if Orphans(w.machine) != nil || len(with.GetWorkers()) != 1 ||
		w.List(w.now, with.GetRevision()).GetWorkers() != nil {
		t.Fatalf("with a live edge: %v", with)
	}
	w.apply(raftcmd.EndSession{Session: w.session, Expired: true})
	w.do(Orphans(w.machine))
	without := w.List(w.now+keep-1, with.GetRevision())
	if len(without.GetWorkers()) != 0 || len(without.GetFunctions()) != 1 || Expired(w.machine, w.now+keep-1) != nil {
		t.Fatalf("after the edge: %v", without)
	}
	w.now += keep
	if w.List(w.now, 0).GetRevision() == without.GetRevision() {
		t.Error("scalers do not hear that the function's time is up")
	}
	w.do(&wire.WorkerCommand{Forget: Expired(w.machine, w.now)})
	if len(w.records) > 0 {
		t.Errorf("records stay: %q", w.records)
	}
}

func TestASuccessEndsOnlyACallThatTheFunctionMayHave(t *testing.T) {
	w, id := newWorld(t), raftcmd.ID{1}
	succeed := func(function string, want fsm.Code) {
		t.Helper()
		done := &wire.EndWorkerCallRequest{Id: id[:], Function: function, Status: statusCreated}
		if got := w.do(&wire.WorkerCommand{Succeeded: done}); got.Code != want {
			t.Errorf("for %s: %+v, want %v", function, got, want)
		}
	}
	w.apply(raftcmd.Accept{ID: id, Function: "f"})
	succeed("f", fsm.NotFound)
	fence := w.apply(raftcmd.Grant{ID: id, Session: w.session}).Index
	w.apply(raftcmd.Finish{ID: id, Fence: fence, Outcome: raftcmd.OutcomeRetry, NextAttemptUnixMs: 9000, Error: "cut"})
	succeed("other", fsm.NotFound)
	succeed("f", fsm.OK)
	succeed("f", fsm.NotFound)
	c, _ := w.machine.Call(id)
	counts := w.machine.CountersOf("f")
	if c.State != fsm.Succeeded || c.LastStatus != statusCreated || !counts.Conserved() {
		t.Errorf("%+v with %+v", c, counts)
	}
}
