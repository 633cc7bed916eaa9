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
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// fixture is a state machine with an in-memory store. Jobs are its only kind.
type fixture struct {
	t          *testing.T
	machine    *fsm.Machine
	entryIndex uint64
	nowMs      int64
	store      map[string]fsm.Op
}

func newFixture(t *testing.T) *fixture {
	return &fixture{t: t, machine: fsm.New(Kind), nowMs: 1e12, store: map[string]fsm.Op{}}
}

func (fx *fixture) apply(changes ...*wire.JobChange) []fsm.Result {
	fx.t.Helper()
	var commands []raftcmd.Command
	for _, change := range changes {
		c, err := EncodeCommand(change)
		if err != nil {
			fx.t.Fatal(err)
		}
		commands = append(commands, c)
	}
	fx.entryIndex++
	results, _, ops := fx.machine.Apply(fx.entryIndex, raftcmd.Batch{NowUnixMs: fx.nowMs, Commands: commands})
	for _, op := range ops {
		key := fmt.Sprintf("%d %x", op.Bucket, op.Key)
		if op.Value == nil {
			delete(fx.store, key)
		} else {
			fx.store[key] = op
		}
	}
	return results
}

func (fx *fixture) state() *State { return fsm.StateOf[*State](fx.machine) }

func testID(n int) []byte { return []byte{15: byte(n), 14: byte(n >> 8)} }

// submitChange returns a change that queues a run of the job "daisy". CallerKind, the class of the submitter (such as
// internal or external), varies with the run's number.
func submitChange(runNumber int) *wire.JobChange {
	return &wire.JobChange{
		Change: &wire.JobChange_Submit{
			Submit: &wire.JobSubmit{
				Id:         testID(runNumber),
				Job:        "daisy",
				Request:    []byte(`{}`),
				CallerKind: wire.CallerKind(runNumber % 4),
			},
		},
	}
}

// beginChange returns a change in which a scaler starts one. epoch is the scaler's leadership term.
func beginChange(runNumber int, epoch uint64) *wire.JobChange {
	return &wire.JobChange{Change: &wire.JobChange_Begin{Begin: &wire.JobBegin{Id: testID(runNumber), Epoch: epoch}}}
}

func reportChange(runNumber int, epoch uint64, state wire.JobRunState) *wire.JobChange {
	return &wire.JobChange{
		Change: &wire.JobChange_Report{
			Report: &wire.JobReport{
				Epoch: epoch,
				Run:   &wire.JobRun{Id: testID(runNumber), State: state, Attempts: 1, Output: []byte("out")},
			},
		},
	}
}

func cancelChange(runNumber int) *wire.JobChange {
	return &wire.JobChange{Change: &wire.JobChange_Cancel{Cancel: &wire.JobCancel{Id: testID(runNumber)}}}
}

const (
	queued    = wire.JobRunState_JOB_RUN_STATE_QUEUED
	begun     = wire.JobRunState_JOB_RUN_STATE_BEGUN
	succeeded = wire.JobRunState_JOB_RUN_STATE_SUCCEEDED
	cancelled = wire.JobRunState_JOB_RUN_STATE_CANCELLED
)

func TestRunLifecycle(t *testing.T) {
	fx := newFixture(t)
	for _, step := range []struct {
		name   string
		change *wire.JobChange
		want   fsm.Code
	}{
		{"submit", submitChange(1), fsm.OK},
		{"begin", beginChange(1, 5), fsm.OK},
		{"begin twice", beginChange(1, 5), fsm.Conflict},
		{"a deposed leader reports", reportChange(1, 4, succeeded), fsm.Stale},
		{"report success", reportChange(1, 5, succeeded), fsm.OK},
		{"report success twice", reportChange(1, 5, succeeded), fsm.Conflict},
		{"submit run 2", submitChange(2), fsm.OK},
		{"cancel run 2 while it is queued", cancelChange(2), fsm.OK},
		{"begin the cancelled run 2", beginChange(2, 5), fsm.Conflict},
		{"submit run 3", submitChange(3), fsm.OK},
		{"begin run 3", beginChange(3, 6), fsm.OK},
		{"requeue run 3", reportChange(3, 6, queued), fsm.OK},
		{"begin run 3 again", beginChange(3, 6), fsm.OK},
		{"request its cancellation", cancelChange(3), fsm.OK},
		{"a scaler with an older epoch begins a run", beginChange(3, 5), fsm.Stale},
		{"report it as cancelled", reportChange(3, 6, cancelled), fsm.OK},
		{"begin an unknown run", beginChange(9, 6), fsm.NotFound},
		{"report an invalid state", reportChange(3, 6, 77), fsm.Conflict},
	} {
		if got := fx.apply(step.change)[0]; got.Code != step.want {
			t.Errorf("%s: %+v, want code %v", step.name, got, step.want)
		}
	}
	j := fx.state().Jobs()["daisy"]
	if want := (Counts{Accepted: 3, Succeeded: 1, Cancelled: 2}); j.Counts != want {
		t.Errorf("Counts = %+v, want %+v", j.Counts, want)
	}
	if got := j.UnfinishedCount(); got != 0 {
		t.Errorf("UnfinishedCount() = %d, want 0", got)
	}
	if duplicate := fx.apply(submitChange(1))[0]; !duplicate.IsDuplicate {
		t.Errorf("result of a repeated submit = %+v, want a duplicate", duplicate)
	}
	// Cancelling a finished run deletes it. The store keeps runs 2 and 3, their payloads, and bookkeeping
	// records.
	results := fx.apply(cancelChange(1), cancelChange(1))
	if results[0].Code != fsm.OK {
		t.Errorf("result of cancelling a finished run = %+v, want code OK", results[0])
	}
	if results[1].Code != fsm.NotFound {
		t.Errorf("result of cancelling the deleted run = %+v, want code NotFound", results[1])
	}
	if len(fx.store) != 8 {
		t.Errorf("%d records are left, want 8", len(fx.store))
	}
}

func TestRequeuedRunKeepsItsPosition(t *testing.T) {
	fx := newFixture(t)
	fx.apply(submitChange(1), submitChange(2), submitChange(3))
	fx.apply(beginChange(2, 1))
	fx.apply(reportChange(2, 1, queued))
	var order []byte
	for _, run := range fx.state().Jobs()["daisy"].Queued {
		order = append(order, run.GetId()[15])
	}
	if want := []byte{1, 2, 3}; !reflect.DeepEqual(order, want) {
		t.Errorf("order of the queued runs = %v, want %v", order, want)
	}
}

func TestOldRunsAreDeleted(t *testing.T) {
	testkit.SkipUnderRace(t)
	fx := newFixture(t)
	for n := range maxFinishedRuns + 10 {
		fx.apply(submitChange(n), beginChange(n, 1), reportChange(n, 1, succeeded))
	}
	cleanUp := func() (commands int) {
		for _, c := range fx.machine.CleanupCommands(fx.nowMs) {
			commands++
			fx.entryIndex++
			fx.machine.Apply(fx.entryIndex, raftcmd.Batch{NowUnixMs: fx.nowMs, Commands: []raftcmd.Command{c}})
		}
		return commands
	}
	if cleanUp() != 0 {
		t.Error("runs that have just finished were deleted")
	}
	fx.nowMs += minRetentionMs + 1
	cleanUp()
	finished := fx.state().Jobs()["daisy"].Finished
	if len(finished) != maxFinishedRuns {
		t.Fatalf("the job keeps %d finished runs, want %d", len(finished), maxFinishedRuns)
	}
	if got := finished[0].GetId()[15]; got != 10 {
		t.Errorf("the oldest remaining run is number %d, want 10", got)
	}
	if n := len(fx.state().runs); n != maxFinishedRuns {
		t.Errorf("the state keeps %d runs, want %d", n, maxFinishedRuns)
	}
	fx.nowMs += maxRetentionMs + 1
	for cleanUp() > 0 {
	}
	if remainingRuns := len(fx.state().runs); remainingRuns != 0 {
		t.Errorf("%d runs are left after a week, want 0", remainingRuns)
	}
}

// After any sequence of commands, the counters must agree with the runs, and a state loaded from the records
// must equal the original.
func TestRandomCommandsMatchReloadedState(t *testing.T) {
	testkit.SkipUnderRace(t)
	for seed := range uint64(30) {
		random := rand.New(rand.NewPCG(seed, 0))
		fx := newFixture(t)
		for range 400 {
			n, epoch := random.IntN(40), uint64(random.IntN(3))
			fx.nowMs += random.Int64N(100)
			fx.apply([]*wire.JobChange{
				submitChange(n), submitChange(n + 100), beginChange(n, epoch),
				reportChange(n, epoch, wire.JobRunState(random.IntN(6))), cancelChange(n),
				// These changes add, delete, configure and fire schedules. The arguments derived from n are
				// the numbers of schedules, except that n+200 is the run that is fired, n%3 is an idempotency
				// key, and n%4 is a caller kind.
				putChange(n, n+1), dropChange(n), configureChange(epoch, n+50, n+51),
				fireChange(n, n+200, epoch, fx.nowMs+random.Int64N(100), wire.JobConcurrency(random.IntN(3))),
				putWithKeyChange(byte(n%3), wire.CallerKind(n%4), testID(random.IntN(90)), n, n+60),
			}[random.IntN(10)])
		}
		reloaded := newState()
		for _, op := range sortedOps(fx.store) {
			if op.Bucket == fsm.BucketKindRecords {
				// The first byte of the key is the number of the kind.
				if err := reloaded.Load(op.Key[1:], op.Value); err != nil {
					t.Fatal(err)
				}
			}
		}
		s := fx.state()
		if !sameSchedules(s, reloaded) {
			t.Fatalf("seed %d: reloaded schedules = %v, want %v", seed, reloaded.schedules, s.schedules)
		}
		for name, j := range s.Jobs() {
			if j.Accepted != j.Succeeded+j.Failed+j.Cancelled+uint64(j.UnfinishedCount()) {
				t.Fatalf("seed %d: counts = %+v and %d unfinished, want Accepted to be the sum of the others",
					seed, j.Counts, j.UnfinishedCount())
			}
			reloadedJob := reloaded.Jobs()[name]
			if reloadedJob == nil {
				t.Fatalf("seed %d: job %s is missing from the reloaded state", seed, name)
			}
			if reloadedJob.Counts != j.Counts {
				t.Fatalf("seed %d: reloaded Counts = %+v, want %+v", seed, reloadedJob.Counts, j.Counts)
			}
			if got, want := reloadedJob.UnfinishedExternal, j.UnfinishedExternal; got != want {
				t.Fatalf("seed %d: reloaded UnfinishedExternal = %v, want %v", seed, got, want)
			}
			if !equalRuns(j.Queued, reloadedJob.Queued) {
				t.Fatalf("seed %d: reloaded queued runs = %v, want %v", seed, reloadedJob.Queued, j.Queued)
			}
			if !equalRuns(j.Active, reloadedJob.Active) {
				t.Fatalf("seed %d: reloaded active runs = %v, want %v", seed, reloadedJob.Active, j.Active)
			}
			if !equalRuns(j.Finished, reloadedJob.Finished) {
				t.Fatalf("seed %d: reloaded finished runs = %v, want %v", seed, reloadedJob.Finished, j.Finished)
			}
			if reloaded.highestEpoch != s.highestEpoch {
				t.Fatalf("seed %d: reloaded highestEpoch = %d, want %d", seed, reloaded.highestEpoch, s.highestEpoch)
			}
		}
	}
}

func equalRuns(a, b []*wire.JobRun) bool {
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

func sortedOps(store map[string]fsm.Op) []fsm.Op {
	return slices.SortedFunc(maps.Values(store), func(a, b fsm.Op) int { return bytes.Compare(a.Key, b.Key) })
}

// A callback, the async call that tells a function how a run ended, is enqueued when a run finishes, and by
// no other change.
func TestFinishedRunEnqueuesOneCallback(t *testing.T) {
	fx := newFixture(t)
	callbackCount := 0
	withCallback := func(change *wire.JobChange) *wire.JobChange {
		callbackCount++
		callback := &wire.JobCallback{Id: testID(1000 + callbackCount), Function: "on-finish", Payload: []byte("result")}
		switch c := change.GetChange().(type) {
		case *wire.JobChange_Report:
			c.Report.Callback = callback
		case *wire.JobChange_Cancel:
			c.Cancel.Callback = callback
		}
		return change
	}
	for _, step := range []struct {
		name         string
		change       *wire.JobChange
		wantCallback bool
	}{
		{"submit", submitChange(1), false},
		{"begin", beginChange(1, 5), false},
		{"report it as still running", withCallback(reportChange(1, 5, begun)), false},
		{"request its cancellation", withCallback(cancelChange(1)), false},
		{"a deposed leader reports", withCallback(reportChange(1, 4, succeeded)), false},
		{"report success", withCallback(reportChange(1, 5, succeeded)), true},
		{"report success again", withCallback(reportChange(1, 5, succeeded)), false},
		{"delete the finished run", withCallback(cancelChange(1)), false},
		{"submit another", submitChange(2), false},
		{"cancel a queued run", withCallback(cancelChange(2)), true},
	} {
		callsBefore := fx.machine.TotalUsage().Calls
		fx.apply(step.change)
		want := map[bool]uint64{true: 1}[step.wantCallback]
		if got := fx.machine.TotalUsage().Calls - callsBefore; got != want {
			t.Errorf("%s: %d calls were enqueued, want %d", step.name, got, want)
		}
	}
}
