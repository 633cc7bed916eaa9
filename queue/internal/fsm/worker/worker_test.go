package worker

import (
	"maps"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const retentionMs = 1000

// fixture is a state machine with this package's Kind, and the key-value records that it has written. session is the ID
// of the only edge's session.
type fixture struct {
	*State
	t       *testing.T
	machine *fsm.Machine
	session uint64
	nowMs   int64
	records map[string][]byte
}

func newFixture(t *testing.T) *fixture {
	m := fsm.New(Kind)
	fx := &fixture{State: fsm.StateOf[*State](m), t: t, machine: m, nowMs: 5000, records: map[string][]byte{}}
	fx.session = fx.apply(raftcmd.OpenSession{Name: "edge"}).IssuedID
	return fx
}

// apply applies a command, and checks that a node which starts from the records has the same state.
func (fx *fixture) apply(c raftcmd.Command) fsm.Result {
	fx.t.Helper()
	results, _, ops := fx.machine.Apply(fx.machine.AppliedIndex()+1, raftcmd.Batch{
		NowUnixMs: fx.nowMs,
		Commands:  []raftcmd.Command{c},
	})
	for _, op := range ops {
		// The first byte of a key is the number of the Kind. A nil value deletes the record.
		if op.Bucket == fsm.BucketKindRecords && op.Value == nil {
			delete(fx.records, string(op.Key[1:]))
		} else if op.Bucket == fsm.BucketKindRecords {
			fx.records[string(op.Key[1:])] = op.Value
		}
	}
	loaded := Kind.New().(*State)
	for _, key := range slices.Sorted(maps.Keys(fx.records)) {
		if err := loaded.Load([]byte(key), fx.records[key]); err != nil {
			fx.t.Fatal(err)
		}
	}
	areFunctionsEqual := maps.EqualFunc(loaded.functions, fx.functions, func(a, b *function) bool {
		return a.workerCount == b.workerCount && proto.Equal(a.record, b.record)
	})
	if !areFunctionsEqual {
		fx.t.Fatalf("loaded functions = %+v, want %+v", loaded.functions, fx.functions)
	}
	if loaded.hashSum != fx.hashSum {
		fx.t.Fatalf("loaded hashSum = %x, want %x", loaded.hashSum, fx.hashSum)
	}
	if loaded.functionBytes != fx.functionBytes {
		fx.t.Fatalf("loaded functionBytes = %d, want %d", loaded.functionBytes, fx.functionBytes)
	}
	if len(loaded.workers) != len(fx.workers) {
		fx.t.Fatalf("%d workers were loaded, want %d", len(loaded.workers), len(fx.workers))
	}
	return results[0]
}

func (fx *fixture) applyWorkerCommand(c *wire.WorkerCommand) fsm.Result {
	fx.t.Helper()
	c.KeepMs = retentionMs // how long a function's record outlives its last worker
	return fx.apply(raftcmd.KindCommand{Kind: Kind.Number, Body: encodeRecord(c)})
}

// wantJoinVerdict registers a worker of function "f", and checks whether it is accepted or why it is refused.
// id is the worker's ID, and configuration stands for the fingerprint of the function's settings.
func (fx *fixture) wantJoinVerdict(id, namespace, configuration string, want wire.WorkerVerdict) {
	fx.t.Helper()
	result := fx.applyWorkerCommand(&wire.WorkerCommand{Join: &wire.WorkerJoin{
		Worker:         &wire.Worker{Id: id, Function: "f", Session: fx.session},
		Function:       &wire.WorkerFunction{Name: "f", Namespace: namespace, Fingerprint: []byte(configuration)},
		HasStoredState: fx.machine.CountersOf("f").Unfinished() > 0, // the function has unfinished calls
	}})
	// The result of a join carries the verdict in its Count field.
	if got := wire.WorkerVerdict(result.Count); got != want {
		fx.t.Errorf("verdict for worker %s of namespace %q with configuration %q = %v, want %v",
			id, namespace, configuration, got, want)
	}
}

const (
	registered        = wire.WorkerVerdict_WORKER_VERDICT_REGISTERED
	configConflict    = wire.WorkerVerdict_WORKER_VERDICT_CONFIGURATION
	namespaceConflict = wire.WorkerVerdict_WORKER_VERDICT_NAMESPACE
	statusCreated     = 201
)

// While a function has workers or unfinished calls, no other namespace may register its name. Its
// configuration may change once it has no workers.
func TestNameIsReservedForNamespaceWhileInUse(t *testing.T) {
	fx := newFixture(t)
	fx.wantJoinVerdict("1", "a", "x", registered)
	fx.wantJoinVerdict("1", "a", "x", registered)
	fx.wantJoinVerdict("2", "a", "y", configConflict)
	fx.wantJoinVerdict("2", "b", "x", namespaceConflict)
	fx.apply(raftcmd.Accept{ID: raftcmd.ID{1}, Function: "f"})
	// Leaves lists the IDs of the workers that disconnect. Repeated and unknown IDs are ignored.
	fx.applyWorkerCommand(&wire.WorkerCommand{Leaves: []string{"1", "1", "nobody"}})
	fx.wantJoinVerdict("2", "b", "x", namespaceConflict)
	fx.wantJoinVerdict("2", "a", "y", registered)
	fx.applyWorkerCommand(&wire.WorkerCommand{Leaves: []string{"2"}})

	fx.nowMs += retentionMs
	if names := ExpiredNames(fx.machine, fx.nowMs); names != nil {
		t.Errorf("ExpiredNames() while a call waits = %v, want none", names)
	}
	// The second argument of List is the revision that the caller already has, or 0 for none. If that
	// revision is current, List returns no functions or workers.
	if got := fx.List(fx.nowMs, 0).GetFunctions(); len(got) > 0 {
		t.Errorf("functions listed after the retention period = %v, want none", got)
	}
	fx.wantJoinVerdict("3", "b", "x", namespaceConflict)
	fx.apply(raftcmd.Cancel{ID: raftcmd.ID{1}})
	fx.wantJoinVerdict("3", "b", "x", registered)
}

func TestWorkersEndWithSessionAndFunctionExpiresLater(t *testing.T) {
	fx := newFixture(t)
	fx.wantJoinVerdict("1", "", "", registered)
	withWorker := fx.List(fx.nowMs, 0)
	if command := RemoveOrphansCommand(fx.machine); command != nil {
		t.Fatalf("RemoveOrphansCommand() with a live edge = %v, want nil", command)
	}
	if got := withWorker.GetWorkers(); len(got) != 1 {
		t.Fatalf("workers with a live edge = %v, want one", got)
	}
	if got := fx.List(fx.nowMs, withWorker.GetRevision()).GetWorkers(); got != nil {
		t.Fatalf("workers listed for a caller with the current revision = %v, want none", got)
	}
	fx.apply(raftcmd.EndSession{Session: fx.session, Expired: true})
	fx.applyWorkerCommand(RemoveOrphansCommand(fx.machine))
	withoutWorker := fx.List(fx.nowMs+retentionMs-1, withWorker.GetRevision())
	if got := withoutWorker.GetWorkers(); len(got) != 0 {
		t.Fatalf("workers after the session ended = %v, want none", got)
	}
	if got := withoutWorker.GetFunctions(); len(got) != 1 {
		t.Fatalf("functions after the session ended = %v, want one", got)
	}
	if names := ExpiredNames(fx.machine, fx.nowMs+retentionMs-1); names != nil {
		t.Fatalf("ExpiredNames() within the retention period = %v, want none", names)
	}
	fx.nowMs += retentionMs
	if fx.List(fx.nowMs, 0).GetRevision() == withoutWorker.GetRevision() {
		t.Error("the revision did not change when the function expired")
	}
	fx.applyWorkerCommand(&wire.WorkerCommand{Forget: ExpiredNames(fx.machine, fx.nowMs)})
	if len(fx.records) > 0 {
		t.Errorf("records after the function was deleted = %q, want none", fx.records)
	}
}

func TestSuccessReportFinishesOnlyAttemptedCalls(t *testing.T) {
	fx, id := newFixture(t), raftcmd.ID{1}
	reportSuccess := func(function string, want fsm.Code) {
		t.Helper()
		report := &wire.EndWorkerCallRequest{Id: id[:], Function: function, Status: statusCreated}
		if got := fx.applyWorkerCommand(&wire.WorkerCommand{Succeeded: report}); got.Code != want {
			t.Errorf("result of a success report for %s = %+v, want code %v", function, got, want)
		}
	}
	fx.apply(raftcmd.Accept{ID: id, Function: "f"})
	reportSuccess("f", fsm.NotFound)
	// Grant starts an attempt and returns its fencing token. The attempt fails, and the call waits for a
	// retry.
	fence := fx.apply(raftcmd.Grant{ID: id, Session: fx.session}).IssuedID
	fx.apply(raftcmd.Finish{ID: id, Fence: fence, Outcome: raftcmd.OutcomeRetry, NextAttemptUnixMs: 9000, Error: "cut"})
	reportSuccess("other", fsm.NotFound)
	reportSuccess("f", fsm.OK)
	reportSuccess("f", fsm.NotFound)
	c, _ := fx.machine.Call(id)
	counts := fx.machine.CountersOf("f")
	if c.State != fsm.Succeeded {
		t.Errorf("state of the call = %v, want %v", c.State, fsm.Succeeded)
	}
	if c.LastStatus != statusCreated {
		t.Errorf("LastStatus = %d, want %d", c.LastStatus, statusCreated)
	}
	// IsBalanced checks that every accepted call is counted in exactly one state.
	if !counts.IsBalanced() {
		t.Errorf("counters = %+v, want them balanced", counts)
	}
}
