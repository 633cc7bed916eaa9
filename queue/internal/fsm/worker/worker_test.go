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

const retentionMs = 1000

// fixture is a state machine with the worker kind and one edge session, and the records that it has written.
type fixture struct {
	*State
	t       *testing.T
	machine *fsm.Machine
	session uint64
	now     int64
	records map[string][]byte
}

func newFixture(t *testing.T) *fixture {
	m := fsm.New(Kind)
	w := &fixture{State: fsm.StateOf[*State](m), t: t, machine: m, now: 5000, records: map[string][]byte{}}
	w.session = w.apply(raftcmd.OpenSession{Name: "edge"}).Index
	return w
}

// apply applies a command, and checks that a node which starts from the records has the same state.
func (w *fixture) apply(c raftcmd.Command) fsm.Result {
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

func (w *fixture) applyWorkerCommand(c *wire.WorkerCommand) fsm.Result {
	w.t.Helper()
	c.KeepMs = retentionMs
	return w.apply(raftcmd.ToKind{Kind: Kind.Number, Body: encodeRecord(c)})
}

func (w *fixture) wantJoinVerdict(id, namespace, configuration string, want wire.WorkerVerdict) {
	w.t.Helper()
	result := w.applyWorkerCommand(&wire.WorkerCommand{Join: &wire.WorkerJoin{
		Worker:    &wire.Worker{Id: id, Function: "f", Session: w.session},
		Function:  &wire.WorkerFunction{Name: "f", Namespace: namespace, Fingerprint: []byte(configuration)},
		CallsWait: w.machine.CountersOf("f").Unfinished() > 0,
	}})
	if got := wire.WorkerVerdict(result.Count); got != want {
		w.t.Errorf("%s of %q with %q: %v, want %v", id, namespace, configuration, got, want)
	}
}

const (
	registered        = wire.WorkerVerdict_WORKER_VERDICT_REGISTERED
	configConflict    = wire.WorkerVerdict_WORKER_VERDICT_CONFIGURATION
	namespaceConflict = wire.WorkerVerdict_WORKER_VERDICT_NAMESPACE
	statusCreated     = 201
)

func TestNameIsReservedForNamespaceWhileInUse(t *testing.T) {
	w := newFixture(t)
	w.wantJoinVerdict("1", "a", "x", registered)
	w.wantJoinVerdict("1", "a", "x", registered)
	w.wantJoinVerdict("2", "a", "y", configConflict)
	w.wantJoinVerdict("2", "b", "x", namespaceConflict)
	w.apply(raftcmd.Accept{ID: raftcmd.ID{1}, Function: "f"})
	w.applyWorkerCommand(&wire.WorkerCommand{Leaves: []string{"1", "1", "nobody"}})
	w.wantJoinVerdict("2", "b", "x", namespaceConflict)
	w.wantJoinVerdict("2", "a", "y", registered)
	w.applyWorkerCommand(&wire.WorkerCommand{Leaves: []string{"2"}})

	w.now += retentionMs
	if stale, list := Expired(w.machine, w.now), w.List(w.now, 0); stale != nil || len(list.GetFunctions()) > 0 {
		t.Errorf("a function whose call waits: %v is stale, %v is listed", stale, list)
	}
	w.wantJoinVerdict("3", "b", "x", namespaceConflict)
	w.apply(raftcmd.Cancel{ID: raftcmd.ID{1}})
	w.wantJoinVerdict("3", "b", "x", registered)
}

func TestWorkersEndWithSessionAndFunctionExpiresLater(t *testing.T) {
	w := newFixture(t)
	w.wantJoinVerdict("1", "", "", registered)
	withWorker := w.List(w.now, 0)
	if Orphans(w.machine) != nil || len(withWorker.GetWorkers()) != 1 ||
		w.List(w.now, withWorker.GetRevision()).GetWorkers() != nil {
		t.Fatalf("with a live edge: %v", withWorker)
	}
	w.apply(raftcmd.EndSession{Session: w.session, Expired: true})
	w.applyWorkerCommand(Orphans(w.machine))
	withoutWorker := w.List(w.now+retentionMs-1, withWorker.GetRevision())
	if len(withoutWorker.GetWorkers()) != 0 || len(withoutWorker.GetFunctions()) != 1 || Expired(w.machine, w.now+retentionMs-1) != nil {
		t.Fatalf("after the edge: %v", withoutWorker)
	}
	w.now += retentionMs
	if w.List(w.now, 0).GetRevision() == withoutWorker.GetRevision() {
		t.Error("the revision did not change when the function expired")
	}
	w.applyWorkerCommand(&wire.WorkerCommand{Forget: Expired(w.machine, w.now)})
	if len(w.records) > 0 {
		t.Errorf("records stay: %q", w.records)
	}
}

func TestSuccessReportFinishesOnlyAttemptedCalls(t *testing.T) {
	w, id := newFixture(t), raftcmd.ID{1}
	succeed := func(function string, want fsm.Code) {
		t.Helper()
		done := &wire.EndWorkerCallRequest{Id: id[:], Function: function, Status: statusCreated}
		if got := w.applyWorkerCommand(&wire.WorkerCommand{Succeeded: done}); got.Code != want {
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
