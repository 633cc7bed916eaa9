package worker

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// joinCommand returns the command that registers a worker. The function's record is created with its first worker.
// "Name" in these tests means such a record.
func joinCommand(id string, record *wire.WorkerFunction) *wire.WorkerCommand {
	return &wire.WorkerCommand{
		Join: &wire.WorkerJoin{Worker: &wire.Worker{Id: id, Function: record.GetName()}, Function: record},
	}
}

// joinAndLeave advances the clock, and then registers and unregisters a worker. The function's record remains
// without workers, which is what "unused name" means.
func (fx *fixture) joinAndLeave(record *wire.WorkerFunction) {
	fx.nowMs++
	fx.applyWorkerCommand(joinCommand("visitor", record))
	fx.applyWorkerCommand(&wire.WorkerCommand{Leaves: []string{"visitor"}})
}

// storeDeadLetter submits a call of the named function, starts an attempt, and fails the call permanently.
func (fx *fixture) storeDeadLetter(id raftcmd.ID, name string) {
	fx.apply(raftcmd.Accept{ID: id, Function: name})
	fence := fx.apply(raftcmd.Grant{ID: id, Session: fx.session}).IssuedID
	fx.apply(raftcmd.Finish{ID: id, Fence: fence, Outcome: raftcmd.OutcomeDead, Error: "failed"})
}

func TestNameWithDeadLettersDoesNotExpire(t *testing.T) {
	fx := newFixture(t)
	fx.joinAndLeave(&wire.WorkerFunction{Name: "f"})
	fx.storeDeadLetter(raftcmd.ID{1}, "f")
	// retentionMs is how long the fixture keeps an unused name.
	if names := ExpiredNames(fx.machine, fx.nowMs+retentionMs); names != nil {
		t.Errorf("ExpiredNames() with a dead letter = %v, want none", names)
	}
	fx.apply(raftcmd.Purge{DeadLetterSelector: raftcmd.DeadLetterSelector{Function: "f", ID: raftcmd.ID{1}}})
	if names := ExpiredNames(fx.machine, fx.nowMs+retentionMs); len(names) != 1 {
		t.Errorf("ExpiredNames() after the purge = %v, want one name", names)
	}
}

func TestDeleteNamesCommandRemovesConnectedAndUnusedNames(t *testing.T) {
	fx := newFixture(t)
	fx.joinAndLeave(&wire.WorkerFunction{Name: "departed"})
	for id, name := range map[string]string{"1": "connected", "2": "connected", "3": "other"} {
		fx.applyWorkerCommand(joinCommand(id, &wire.WorkerFunction{Name: name}))
	}
	// A worker name is deleted when a workload takes it.
	workloadNames := map[string]bool{"departed": true, "connected": true, "unknown": true}
	fx.applyWorkerCommand(fx.DeleteNamesCommand(workloadNames))
	if command := fx.DeleteNamesCommand(workloadNames); command != nil {
		t.Errorf("DeleteNamesCommand() after the deletion = %v, want nil", command)
	}
	if len(fx.functions) != 1 {
		t.Errorf("functions after the deletion = %v, want one", fx.functions)
	}
	if len(fx.workers) != 1 {
		t.Errorf("workers after the deletion = %v, want one", fx.workers)
	}
	if !fx.HasFunction("other") {
		t.Error("a name that no workload has taken was deleted")
	}
}

// Unused names count against the quota of their owner: the holder of the API key that registered them
// (Holder), or else their namespace. The quota limits both their number and their size.
func TestEvictionsPickOldestNamesWithoutCallsPerOwner(t *testing.T) {
	fx := newFixture(t)
	fx.joinAndLeave(&wire.WorkerFunction{Name: "modest", Holder: "key:b"})
	fx.applyWorkerCommand(joinCommand("1", &wire.WorkerFunction{Name: "connected", Holder: "key:a"}))
	for _, name := range []string{"waiting", "dead", "old", "older-than-new", "new"} {
		fx.joinAndLeave(&wire.WorkerFunction{Name: name, Holder: "key:a"})
	}
	for _, name := range []string{"large-1", "large-2"} {
		fx.joinAndLeave(&wire.WorkerFunction{Name: name, Namespace: "team", Specification: make([]byte, 3*quotaBytesPerName)})
	}
	fx.apply(raftcmd.Accept{ID: raftcmd.ID{1}, Function: "waiting"})
	fx.storeDeadLetter(raftcmd.ID{2}, "dead")
	for _, c := range []struct {
		maxNames      int
		wantEvicted   []string
		wantOverQuota bool
	}{
		{0, nil, false},
		{3, []string{"old", "older-than-new", "large-1"}, false},
		{1, []string{"old", "older-than-new", "new", "large-1"}, true},
	} {
		evict, overQuota := NamesToEvict(fx.machine, c.maxNames)
		if !slices.Equal(evict, c.wantEvicted) {
			t.Errorf("limit %d: names to evict = %v, want %v", c.maxNames, evict, c.wantEvicted)
		}
		for owner, want := range map[string]bool{"key:a": c.wantOverQuota, "key:b": false, "namespace:team": false} {
			if got := overQuota[owner]; got != want {
				t.Errorf("limit %d: overQuota[%q] = %t, want %t", c.maxNames, owner, got, want)
			}
		}
	}
}

func TestEvictionsFreeSpaceAtTotalSizeLimit(t *testing.T) {
	fx := newFixture(t)
	for i := range 4 {
		fx.joinAndLeave(&wire.WorkerFunction{
			Name:          fmt.Sprint(i),
			Holder:        fmt.Sprint(i),
			Specification: make([]byte, maxTotalFunctionBytes/4),
		})
	}
	join := joinCommand("1", &wire.WorkerFunction{Name: "new"})
	if result := fx.applyWorkerCommand(join); result.Code != fsm.Full {
		t.Fatalf("result of a join at the size limit = %+v, want code Full", result)
	}
	evict, _ := NamesToEvict(fx.machine, 1000)
	fx.applyWorkerCommand(&wire.WorkerCommand{Forget: evict}) // deletes the functions
	if result := fx.applyWorkerCommand(join); result.Code != fsm.OK {
		t.Errorf("result of a join after the eviction = %+v, want code OK", result)
	}
	if want := []string{"0"}; !slices.Equal(evict, want) {
		t.Errorf("evicted names = %v, want %v", evict, want)
	}
}

// A reader that keeps a copy of the records, and updates it from State.ChangesSince after any number of commands,
// has the same records as the state.
func TestChangesKeepReaderUpToDate(t *testing.T) {
	random, fx := rand.New(rand.NewPCG(1, 2)), newFixture(t)
	functions, workers := map[string]*wire.WorkerFunction{}, map[string]*wire.Worker{}
	var knownRevision uint64
	partialCount, completeCount := 0, 0
	for round := range 300 {
		commandCount := random.IntN(5)
		if round == 100 {
			commandCount = 3 * maxJournalEntries // overflows the journal of recent changes
		}
		for range commandCount {
			fx.nowMs++
			id := random.IntN(12)
			c := joinCommand(fmt.Sprint(id), &wire.WorkerFunction{Name: fmt.Sprint("f", id/2)})
			if random.IntN(2) == 0 {
				c = &wire.WorkerCommand{Leaves: []string{fmt.Sprint(id)}, Forget: []string{fmt.Sprint("f", random.IntN(6))}}
			}
			fx.machine.Apply(fx.machine.AppliedIndex()+1, raftcmd.Batch{
				NowUnixMs: fx.nowMs,
				Commands:  []raftcmd.Command{raftcmd.KindCommand{Kind: Kind.Number, Body: encodeRecord(c)}},
			})
		}
		changes := fx.ChangesSince(fx.nowMs, knownRevision)
		knownRevision = changes.GetRevision()
		// A partial list has only the functions that changed since knownRevision, each with all its workers.
		if changes.GetPartial() {
			partialCount++
		} else {
			completeCount++
			clear(functions)
		}
		for _, name := range changes.GetRemoved() {
			delete(functions, name)
		}
		maps.DeleteFunc(workers, func(_ string, worker *wire.Worker) bool {
			return functions[worker.GetFunction()] == nil ||
				slices.ContainsFunc(changes.GetFunctions(), func(f *wire.WorkerFunction) bool {
					return f.GetName() == worker.GetFunction()
				})
		})
		for _, f := range changes.GetFunctions() {
			functions[f.GetName()] = f
		}
		for _, worker := range changes.GetWorkers() {
			workers[worker.GetId()] = worker
		}
		isSameFunction := func(a *wire.WorkerFunction, b *function) bool { return proto.Equal(a, b.record) }
		if !maps.EqualFunc(functions, fx.functions, isSameFunction) {
			t.Fatalf("round %d: the reader's functions = %v, want %v", round, functions, fx.functions)
		}
		if !maps.EqualFunc(workers, fx.workers, func(a, b *wire.Worker) bool { return proto.Equal(a, b) }) {
			t.Fatalf("round %d: the reader's workers = %v, want %v", round, workers, fx.workers)
		}
	}
	// A complete list is needed only in the first round and after the journal has overflowed.
	if completeCount != 2 {
		t.Errorf("%d of %d lists were complete, want 2", completeCount, completeCount+partialCount)
	}
	if n := len(fx.journal.entries); n > maxJournalEntries+2 {
		t.Errorf("the journal has %d entries, want at most %d", n, maxJournalEntries+2)
	}
}

func TestNameStaysInItsNamespaceWhileAnythingIsStored(t *testing.T) {
	const hourMs = 3_600_000
	id := raftcmd.ID{1}
	dropCalls := raftcmd.CollectGarbage{FinishedBeforeUnixMs: 1 << 60, DeadBeforeUnixMs: 1 << 60}
	succeed := func(fx *fixture, options raftcmd.AcceptOptions) {
		fx.apply(raftcmd.Accept{ID: id, Function: "f", Caller: raftcmd.Caller{1}, AcceptOptions: options})
		fence := fx.apply(raftcmd.Grant{ID: id, Session: fx.session}).IssuedID
		fx.apply(raftcmd.Finish{ID: id, Fence: fence, Outcome: raftcmd.OutcomeSucceeded, Response: []byte("secret")})
	}
	for name, store := range map[string]func(*fixture){
		"dead letter": func(fx *fixture) { fx.storeDeadLetter(id, "f") },
		"status":      func(fx *fixture) { succeed(fx, raftcmd.AcceptOptions{}) },
		"result": func(fx *fixture) {
			succeed(fx, raftcmd.AcceptOptions{ResponseRetentionMs: hourMs})
			fx.apply(dropCalls)
		},
		"idempotency key": func(fx *fixture) {
			succeed(fx, raftcmd.AcceptOptions{Key: "k", KeyExpiresUnixMs: fx.nowMs + hourMs})
			fx.apply(dropCalls)
		},
	} {
		t.Run(name, func(t *testing.T) {
			fx := newFixture(t)
			joinFromTeamB := func() wire.WorkerVerdict {
				command := joinCommand("b", &wire.WorkerFunction{Name: "f", Namespace: "team-b"})
				command.Join.HasStoredState = IsInUse(fx.machine, "f")
				return wire.WorkerVerdict(fx.applyWorkerCommand(command).Count)
			}
			fx.joinAndLeave(&wire.WorkerFunction{Name: "f", Namespace: "team-a"})
			store(fx)
			if got := joinFromTeamB(); got != namespaceConflict {
				t.Errorf("verdict for team-b while the %s is stored = %v, want %v", name, got, namespaceConflict)
			}
			fx.applyAll(RemoveNamesCommands(fx.machine, []string{"f"}))
			if got := joinFromTeamB(); got != namespaceConflict {
				t.Errorf("verdict for team-b after the name's removal = %v, want %v", got, namespaceConflict)
			}
			if list := fx.List(fx.nowMs, 0); len(list.GetFunctions())+len(list.GetWorkers()) > 0 {
				t.Errorf("List() after the name's removal = %v, want it empty", list)
			}
			if names := ExpiredNames(fx.machine, fx.nowMs+retentionMs); names != nil {
				t.Errorf("ExpiredNames() while the %s is stored = %v, want none", name, names)
			}
			fx.nowMs += 2 * hourMs
			fx.apply(dropCalls)
			if got := joinFromTeamB(); got != registered {
				t.Errorf("verdict for team-b after the %s was dropped = %v, want %v", name, got, registered)
			}
		})
	}
}

func (fx *fixture) applyAll(commands []*wire.WorkerCommand) {
	for _, c := range commands {
		fx.apply(raftcmd.KindCommand{Kind: Kind.Number, Body: encodeRecord(c)})
	}
}

func TestReservationSparesWorkerThatHasReturned(t *testing.T) {
	fx := newFixture(t)
	record := &wire.WorkerFunction{Name: "f", Fingerprint: []byte("settings")}
	fx.joinAndLeave(record)
	fx.storeDeadLetter(raftcmd.ID{1}, "f")
	commands := RemoveNamesCommands(fx.machine, []string{"f"})
	fx.applyWorkerCommand(joinCommand("back", record))
	fx.applyAll(commands)
	if got := fx.functions["f"].record; !proto.Equal(got, record) {
		t.Errorf("record of the function = %v, want %v", got, record)
	}
	if len(fx.workers) != 1 {
		t.Errorf("workers = %v, want the one that has returned", fx.workers)
	}
}

func TestReservedNamesAreLimitedOnlyBySize(t *testing.T) {
	fx := newFixture(t)
	for i := range 40 {
		name := fmt.Sprintf("%060d", i)
		fx.joinAndLeave(&wire.WorkerFunction{Name: name, Specification: make([]byte, quotaBytesPerName)})
		fx.storeDeadLetter(raftcmd.ID{1, byte(i)}, name)
		fx.applyAll(RemoveNamesCommands(fx.machine, []string{name}))
	}
	for maxNames, want := range map[int]bool{0: false, 1: true, 3: false} {
		evicted, overQuota := NamesToEvict(fx.machine, maxNames)
		if evicted != nil {
			t.Errorf("limit %d: names to evict = %v, want none", maxNames, evicted)
		}
		if got := overQuota["internal"]; got != want {
			t.Errorf("limit %d: over quota = %t, want %t", maxNames, got, want)
		}
	}
}

// The messages of a suspended subscription are not calls yet.
func TestNameWithStreamBacklogDoesNotExpire(t *testing.T) {
	m := fsm.New(Kind, stream.Kind)
	commands := []raftcmd.Command{
		raftcmd.KindCommand{Kind: Kind.Number, Body: encodeRecord(joinCommand("1", &wire.WorkerFunction{Name: "f"}))},
		raftcmd.KindCommand{Kind: Kind.Number, Body: encodeRecord(&wire.WorkerCommand{Leaves: []string{"1"}})},
	}
	for _, c := range []*wire.StreamCommand{
		{Command: &wire.StreamCommand_Subscribe{Subscribe: &wire.StreamSubscribe{Create: true, Declared: true}}},
		{Command: &wire.StreamCommand_Subscribe{Subscribe: &wire.StreamSubscribe{Private: true, Declared: true}}},
		{Command: &wire.StreamCommand_Append{Append: &wire.StreamAppend{Id: []byte("0123456789abcdef")}}},
	} {
		proto.Merge(c, &wire.StreamCommand{Stream: "s", Function: "f", MaxBytes: 1 << 20, MaxStreams: 1})
		command, err := stream.EncodeCommand(c, []byte("message"))
		if err != nil {
			t.Fatal(err)
		}
		commands = append(commands, command)
	}
	results, _, _ := m.Apply(1, raftcmd.Batch{NowUnixMs: 5000, Commands: commands})
	if names := ExpiredNames(m, 6000); names != nil {
		t.Errorf("ExpiredNames() = %v, want none; the commands returned %+v", names, results)
	}
	if m.StoresAnythingOf("f") {
		t.Errorf("StoresAnythingOf(f) = true, want only the stream to keep the name; the commands returned %+v", results)
	}
}
