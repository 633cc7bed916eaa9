package worker

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func joinCommand(id string, record *wire.WorkerFunction) *wire.WorkerCommand {
	return &wire.WorkerCommand{Join: &wire.WorkerJoin{Worker: &wire.Worker{Id: id, Function: record.GetName()}, Function: record}}
}

// visit registers a name and leaves it, later than all before.
func (w *world) visit(record *wire.WorkerFunction) {
	w.now++
	w.do(joinCommand("visitor", record))
	w.do(&wire.WorkerCommand{Leaves: []string{"visitor"}})
}

func (w *world) storeDeadLetter(id raftcmd.ID, name string) {
	w.apply(raftcmd.Accept{ID: id, Function: name})
	fence := w.apply(raftcmd.Grant{ID: id, Session: w.session}).Index
	w.apply(raftcmd.Finish{ID: id, Fence: fence, Outcome: raftcmd.OutcomeDead, Error: "failed"})
}

func TestNameWithDeadLettersDoesNotExpire(t *testing.T) {
	w := newWorld(t)
	w.visit(&wire.WorkerFunction{Name: "f"})
	w.storeDeadLetter(raftcmd.ID{1}, "f")
	if names := Expired(w.machine, w.now+keep); names != nil {
		t.Errorf("expired with a dead letter: %v", names)
	}
	w.apply(raftcmd.Purge{DeadCalls: raftcmd.DeadCalls{Function: "f", ID: raftcmd.ID{1}}})
	if names := Expired(w.machine, w.now+keep); len(names) != 1 {
		t.Errorf("expired after the purge: %v", names)
	}
}

func TestReleaseRemovesConnectedAndDepartedNames(t *testing.T) {
	w := newWorld(t)
	w.visit(&wire.WorkerFunction{Name: "departed"})
	for id, name := range map[string]string{"1": "connected", "2": "connected", "3": "other"} {
		w.do(joinCommand(id, &wire.WorkerFunction{Name: name}))
	}
	claims := map[string]bool{"departed": true, "connected": true, "unknown": true}
	w.do(w.Release(claims))
	if w.Release(claims) != nil || len(w.functions) != 1 || len(w.workers) != 1 || !w.Has("other") {
		t.Errorf("left: %v and %v", w.functions, w.workers)
	}
}

func TestEvictionsTakeOldestNamesWithoutCallsPerHolder(t *testing.T) {
	w := newWorld(t)
	w.visit(&wire.WorkerFunction{Name: "modest", Holder: "key:b"})
	w.do(joinCommand("1", &wire.WorkerFunction{Name: "connected", Holder: "key:a"}))
	for _, name := range []string{"waiting", "dead", "old", "older-than-new", "new"} {
		w.visit(&wire.WorkerFunction{Name: name, Holder: "key:a"})
	}
	for _, name := range []string{"large-1", "large-2"} {
		w.visit(&wire.WorkerFunction{Name: name, Namespace: "team", Specification: make([]byte, 3*bytesPerName)})
	}
	w.apply(raftcmd.Accept{ID: raftcmd.ID{1}, Function: "waiting"})
	w.storeDeadLetter(raftcmd.ID{2}, "dead")
	for _, c := range []struct {
		maxNames int
		evict    []string
		full     bool
	}{
		{0, nil, false},
		{3, []string{"old", "older-than-new", "large-1"}, false},
		{1, []string{"old", "older-than-new", "new", "large-1"}, true},
	} {
		evict, full := Evictions(w.machine, c.maxNames)
		if !slices.Equal(evict, c.evict) || full["key:a"] != c.full || full["key:b"] || full["namespace:team"] {
			t.Errorf("cap %d: evict %v, full %v; want %v, %v", c.maxNames, evict, full, c.evict, c.full)
		}
	}
}

func TestEvictionsMakeRoomWhenAllHoldersFillTheQueue(t *testing.T) {
	w := newWorld(t)
	for i := range 4 {
		w.visit(&wire.WorkerFunction{Name: fmt.Sprint(i), Holder: fmt.Sprint(i), Specification: make([]byte, maxFunctionBytes/4)})
	}
	join := joinCommand("1", &wire.WorkerFunction{Name: "new"})
	if result := w.do(join); result.Code != fsm.Full {
		t.Fatalf("join into a full queue: %+v", result)
	}
	evict, _ := Evictions(w.machine, 1000)
	w.do(&wire.WorkerCommand{Forget: evict})
	if result := w.do(join); result.Code != fsm.OK || !slices.Equal(evict, []string{"0"}) {
		t.Errorf("after evicting %v: %+v", evict, result)
	}
}

// A reader that applies Changes after any number of commands has the same records as the state.
func TestChangesKeepAReaderUpToDate(t *testing.T) {
	random, w := rand.New(rand.NewPCG(1, 2)), newWorld(t)
	functions, workers := map[string]*wire.WorkerFunction{}, map[string]*wire.Worker{}
	var known uint64
	partial, complete := 0, 0
	for round := range 300 {
		commands := random.IntN(5)
		if round == 100 {
			commands = 3 * maxJournal
		}
		for range commands {
			w.now++
			id := random.IntN(12)
			c := joinCommand(fmt.Sprint(id), &wire.WorkerFunction{Name: fmt.Sprint("f", id/2)})
			if random.IntN(2) == 0 {
				c = &wire.WorkerCommand{Leaves: []string{fmt.Sprint(id)}, Forget: []string{fmt.Sprint("f", random.IntN(6))}}
			}
			w.machine.Apply(w.machine.Applied()+1, raftcmd.Batch{
				NowUnixMs: w.now, Commands: []raftcmd.Command{raftcmd.ToKind{Kind: Kind.Number, Body: encodeRecord(c)}},
			})
		}
		list := w.Changes(w.now, known)
		known = list.GetRevision()
		if list.GetPartial() {
			partial++
		} else {
			complete++
			clear(functions)
		}
		for _, name := range list.GetRemoved() {
			delete(functions, name)
		}
		maps.DeleteFunc(workers, func(_ string, one *wire.Worker) bool {
			return functions[one.GetFunction()] == nil ||
				slices.ContainsFunc(list.GetFunctions(), func(f *wire.WorkerFunction) bool { return f.GetName() == one.GetFunction() })
		})
		for _, f := range list.GetFunctions() {
			functions[f.GetName()] = f
		}
		for _, one := range list.GetWorkers() {
			workers[one.GetId()] = one
		}
		if !maps.EqualFunc(functions, w.functions, func(a *wire.WorkerFunction, b *function) bool { return proto.Equal(a, b.record) }) ||
			!maps.EqualFunc(workers, w.workers, func(a, b *wire.Worker) bool { return proto.Equal(a, b) }) {
			t.Fatalf("round %d: the reader has %v and %v, the state %v and %v", round, functions, workers, w.functions, w.workers)
		}
	}
	if complete != 2 || len(w.journal.entries) > maxJournal+2 {
		t.Errorf("%d complete and %d partial lists, %d journal entries", complete, partial, len(w.journal.entries))
	}
}
