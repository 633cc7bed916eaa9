package job

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// world is a machine that knows jobs only, with the store that its operations make.
type world struct {
	t       *testing.T
	machine *fsm.Machine
	index   uint64
	now     int64
	store   map[string]fsm.Op
}

func newWorld(t *testing.T) *world {
	return &world{t: t, machine: fsm.New(Kind), now: 1e12, store: map[string]fsm.Op{}}
}

func (w *world) apply(changes ...*wire.JobChange) []fsm.Result {
	w.t.Helper()
	var commands []raftcmd.Command
	for _, change := range changes {
		c, err := Command(change)
		if err != nil {
			w.t.Fatal(err)
		}
		commands = append(commands, c)
	}
	w.index++
	results, _, ops := w.machine.Apply(w.index, raftcmd.Batch{NowUnixMs: w.now, Commands: commands})
	for _, op := range ops {
		key := fmt.Sprintf("%d %x", op.Bucket, op.Key)
		if op.Value == nil {
			delete(w.store, key)
		} else {
			w.store[key] = op
		}
	}
	return results
}

func (w *world) state() *State { return fsm.StateOf[*State](w.machine) }

func id(n int) []byte { return []byte{15: byte(n), 14: byte(n >> 8)} }

func submit(n int) *wire.JobChange {
	return &wire.JobChange{Change: &wire.JobChange_Submit{Submit: &wire.JobSubmit{Id: id(n), Job: "daisy", Request: []byte(`{}`), CallerKind: wire.CallerKind(n % 4)}}}
}

func begin(n int, epoch uint64) *wire.JobChange {
	return &wire.JobChange{Change: &wire.JobChange_Begin{Begin: &wire.JobBegin{Id: id(n), Epoch: epoch}}}
}

func report(n int, epoch uint64, state wire.JobRunState) *wire.JobChange {
	return &wire.JobChange{Change: &wire.JobChange_Report{Report: &wire.JobReport{Epoch: epoch, Run: &wire.JobRun{Id: id(n), State: state, Attempts: 1, Output: []byte("out")}}}}
}

func cancel(n int) *wire.JobChange {
	return &wire.JobChange{Change: &wire.JobChange_Cancel{Cancel: &wire.JobCancel{Id: id(n)}}}
}

const (
	queued    = wire.JobRunState_JOB_RUN_STATE_QUEUED
	begun     = wire.JobRunState_JOB_RUN_STATE_BEGUN
	succeeded = wire.JobRunState_JOB_RUN_STATE_SUCCEEDED
	cancelled = wire.JobRunState_JOB_RUN_STATE_CANCELLED
)

func TestALifeOfRuns(t *testing.T) {
	w := newWorld(t)
	for _, step := range []struct {
		what   string
		change *wire.JobChange
		want   fsm.Code
	}{
		{"submit", submit(1), fsm.OK},
		{"begin", begin(1, 5), fsm.OK},
		{"begin twice", begin(1, 5), fsm.Conflict},
		{"a deposed leader reports", report(1, 4, succeeded), fsm.Stale},
		{"end", report(1, 5, succeeded), fsm.OK},
		{"end twice", report(1, 5, succeeded), fsm.Conflict},
		{"submit another", submit(2), fsm.OK},
		{"cancel it while it waits", cancel(2), fsm.OK},
		{"begin what is cancelled", begin(2, 5), fsm.Conflict},
		{"submit a third", submit(3), fsm.OK},
		{"begin it", begin(3, 6), fsm.OK},
		{"it gives its place back", report(3, 6, queued), fsm.OK},
		{"begin it again", begin(3, 6), fsm.OK},
		{"ask for its end", cancel(3), fsm.OK},
		{"the old leader begins", begin(3, 5), fsm.Stale},
		{"it is gone", report(3, 6, cancelled), fsm.OK},
		{"begin what nobody knows", begin(9, 6), fsm.NotFound},
		{"no state", report(3, 6, 77), fsm.Conflict},
	} {
		if got := w.apply(step.change)[0]; got.Code != step.want {
			t.Errorf("%s: %+v, want code %v", step.what, got, step.want)
		}
	}
	j := w.state().Jobs()["daisy"]
	if want := (Counts{Accepted: 3, Succeeded: 1, Cancelled: 2}); j.Counts != want || j.Unfinished() != 0 {
		t.Errorf("counted %+v and %d unfinished, want %+v", j.Counts, j.Unfinished(), want)
	}
	if again := w.apply(submit(1))[0]; !again.Repeated {
		t.Errorf("a repeated submit is %+v", again)
	}
	if gone := w.apply(cancel(1), cancel(1)); gone[0].Code != fsm.OK || gone[1].Code != fsm.NotFound || len(w.store) != 8 {
		t.Errorf("a run that has ended is forgotten by %+v, and %d records are left", gone, len(w.store))
	}
}

func TestARunKeepsItsTurnWhenItGivesItsPlaceBack(t *testing.T) {
	w := newWorld(t)
	w.apply(submit(1), submit(2), submit(3))
	w.apply(begin(2, 1))
	w.apply(report(2, 1, queued))
	var order []byte
	for _, run := range w.state().Jobs()["daisy"].Queued {
		order = append(order, run.GetId()[15])
	}
	if !reflect.DeepEqual(order, []byte{1, 2, 3}) {
		t.Errorf("the order is %v", order)
	}
}

func TestOldRunsAreForgotten(t *testing.T) {
	testkit.Sequential(t)
	w := newWorld(t)
	for n := range maxFinishedRuns + 10 {
		w.apply(submit(n), begin(n, 1), report(n, 1, succeeded))
	}
	forget := func() (commands int) {
		for _, c := range w.machine.Expired(w.now) {
			commands++
			w.index++
			w.machine.Apply(w.index, raftcmd.Batch{NowUnixMs: w.now, Commands: []raftcmd.Command{c}})
		}
		return commands
	}
	if forget() != 0 {
		t.Error("runs that have just ended are forgotten")
	}
	w.now += minRetentionMs + 1
	forget()
	if j := w.state().Jobs()["daisy"]; len(j.Ended) != maxFinishedRuns || j.Ended[0].GetId()[15] != 10 || len(w.state().runs) != maxFinishedRuns {
		t.Errorf("%d are left", len(j.Ended))
	}
	w.now += maxRetentionMs + 1
	for forget() > 0 {
	}
	if left := len(w.state().runs); left != 0 {
		t.Errorf("%d are left after a week", left)
	}
}

// Whatever the commands, the counters agree with the runs, and a machine made from the records is the machine.
func TestRandomCommandsAgainstTheRecords(t *testing.T) {
	testkit.Sequential(t)
	for seed := range uint64(30) {
		random := rand.New(rand.NewPCG(seed, 0))
		w := newWorld(t)
		for range 400 {
			n, epoch := random.IntN(40), uint64(random.IntN(3))
			w.now += random.Int64N(100)
			w.apply([]*wire.JobChange{
				submit(n), submit(n + 100), begin(n, epoch), report(n, epoch, wire.JobRunState(random.IntN(6))), cancel(n),
				put(n, n+1), drop(n), configure(epoch, n+50, n+51), fire(n, n+200, epoch, w.now+random.Int64N(100), wire.JobConcurrency(random.IntN(3))),
				under(byte(n%3), wire.CallerKind(n%4), id(random.IntN(90)), n, n+60),
			}[random.IntN(10)])
		}
		again := newState()
		for _, op := range sorted(w.store) {
			if op.Bucket == fsm.BucketKind {
				if err := again.Load(op.Key[1:], op.Value); err != nil {
					t.Fatal(err)
				}
			}
		}
		s := w.state()
		if !sameSchedules(s, again) {
			t.Fatalf("seed %d: the records give the schedules %v, the machine has %v", seed, again.schedules, s.schedules)
		}
		for name, j := range s.Jobs() {
			if j.Accepted != j.Succeeded+j.Failed+j.Cancelled+uint64(j.Unfinished()) {
				t.Fatalf("seed %d: %+v and %d unfinished", seed, j.Counts, j.Unfinished())
			}
			other := again.Jobs()[name]
			if other == nil || j.Counts != other.Counts || j.Outside != other.Outside || !same(j.Queued, other.Queued) || !same(j.Begun, other.Begun) || !same(j.Ended, other.Ended) || s.epoch != again.epoch {
				t.Fatalf("seed %d: the records give %+v, the machine has %+v", seed, other, j)
			}
		}
	}
}

func same(a, b []*wire.JobRun) bool {
	if len(a) != len(b) {
		return false
	}
	for i := range a {
		if !proto.Equal(a[i], b[i]) {
			return false
		}
	}
	return true
}

func sorted(store map[string]fsm.Op) []fsm.Op {
	return slices.SortedFunc(maps.Values(store), func(a, b fsm.Op) int { return bytes.Compare(a.Key, b.Key) })
}

// TestTheEndOfARunCallsBackOnce: the call is there when the run has ended, and no change that ends nothing brings one.
func TestTheEndOfARunCallsBackOnce(t *testing.T) {
	w := newWorld(t)
	calls := 0
	with := func(change *wire.JobChange) *wire.JobChange {
		calls++
		callback := &wire.JobCallback{Id: id(1000 + calls), Function: "told", Payload: []byte("how it ended")}
		switch c := change.GetChange().(type) {
		case *wire.JobChange_Report:
			c.Report.Callback = callback
		case *wire.JobChange_Cancel:
			c.Cancel.Callback = callback
		}
		return change
	}
	for _, step := range []struct {
		what    string
		change  *wire.JobChange
		accepts bool
	}{
		{"submit", submit(1), false},
		{"begin", begin(1, 5), false},
		{"it goes on", with(report(1, 5, begun)), false},
		{"somebody wants it to end", with(cancel(1)), false},
		{"a deposed leader reports", with(report(1, 4, succeeded)), false},
		{"end", with(report(1, 5, succeeded)), true},
		{"end again", with(report(1, 5, succeeded)), false},
		{"forget it", with(cancel(1)), false},
		{"submit another", submit(2), false},
		{"cancel it while it waits", with(cancel(2)), true},
	} {
		before := w.machine.All().Calls
		w.apply(step.change)
		if accepted := w.machine.All().Calls - before; accepted != map[bool]uint64{true: 1}[step.accepts] {
			t.Errorf("%s accepts %d calls", step.what, accepted)
		}
	}
}
