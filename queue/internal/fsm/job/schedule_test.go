package job

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Policies for a schedule that is due while its previous run is unfinished: reject the new run, or cancel the
// previous one. The default policy, 0, lets the runs overlap.
const (
	forbid  = wire.JobConcurrency_JOB_CONCURRENCY_FORBID
	replace = wire.JobConcurrency_JOB_CONCURRENCY_REPLACE
)

// newSchedules returns a schedule of the job "daisy" for each number. testID puts the number into the last
// byte of the ID.
func newSchedules(ids ...int) (schedules []*wire.JobSchedule) {
	for _, n := range ids {
		schedules = append(schedules, &wire.JobSchedule{Id: testID(n), Job: "daisy", Schedule: []byte(`{}`)})
	}
	return schedules
}

// putChange returns a change that adds the schedules with the given numbers, as an API caller does.
func putChange(ids ...int) *wire.JobChange {
	return &wire.JobChange{Change: &wire.JobChange_Put{Put: &wire.JobPut{Schedules: newSchedules(ids...)}}}
}

// putWithKeyChange returns a change that puts schedules with an idempotency key. replacedID, if not nil,
// names the schedule whose last due time they inherit.
func putWithKeyChange(key byte, callerKind wire.CallerKind, replacedID []byte, ids ...int) *wire.JobChange {
	schedules := newSchedules(ids...)
	for _, sched := range schedules {
		sched.CallerKind = callerKind
		sched.Key = []byte{key}
		sched.Replaces = replacedID
	}
	return &wire.JobChange{Change: &wire.JobChange_Put{Put: &wire.JobPut{Schedules: schedules}}}
}

// configureChange returns a change that replaces the schedules defined in the job configuration with those numbered
// ids. It leaves alone the schedules added through the API. epoch is the leadership term of the scaler that sends it.
func configureChange(epoch uint64, ids ...int) *wire.JobChange {
	return &wire.JobChange{
		Change: &wire.JobChange_Configure{Configure: &wire.JobConfigure{Epoch: epoch, Schedules: newSchedules(ids...)}},
	}
}

// dropChange returns a change that deletes schedule number n.
func dropChange(n int) *wire.JobChange {
	return &wire.JobChange{Change: &wire.JobChange_Drop{Drop: &wire.JobDrop{Id: testID(n)}}}
}

// fireChange returns a change in which a schedule starts a run for the given due time. epoch is the
// leadership term of the scaler that sends it.
func fireChange(
	scheduleNumber, runNumber int, epoch uint64, dueMs int64, concurrency wire.JobConcurrency,
) *wire.JobChange {
	return &wire.JobChange{Change: &wire.JobChange_Fire{Fire: &wire.JobFire{
		Epoch:         epoch,
		Schedule:      testID(scheduleNumber),
		InstantUnixMs: dueMs,
		Concurrency:   concurrency,
		Run: &wire.JobSubmit{
			Id:      testID(runNumber),
			Job:     "daisy",
			Request: []byte(`{}`),
		},
	}}}
}

func TestEachDueTimeFiresOnce(t *testing.T) {
	fx := newFixture(t)
	now := fx.nowMs
	for _, step := range []struct {
		name     string
		change   *wire.JobChange
		want     fsm.Code
		wantRuns string // the numbers of queued, active and finished runs afterwards
	}{
		{"add two schedules", putChange(1, 2), fsm.OK, "0 0 0"},
		{"a due time before the schedule existed", fireChange(1, 10, 5, now, 0), fsm.Conflict, "0 0 0"},
		{"the first due time", fireChange(1, 10, 5, now+60, 0), fsm.OK, "1 0 0"},
		{"the same due time, from the next leader", fireChange(1, 11, 6, now+60, 0), fsm.Conflict, "1 0 0"},
		{"an earlier due time", fireChange(1, 11, 6, now+30, 0), fsm.Conflict, "1 0 0"},
		{"a deposed leader", fireChange(1, 11, 5, now+120, 0), fsm.Stale, "1 0 0"},
		{"the other schedule has its own due times", fireChange(2, 12, 6, now+60, 0), fsm.OK, "2 0 0"},
		{"policy Allow lets runs overlap", fireChange(1, 13, 6, now+120, 0), fsm.OK, "3 0 0"},
		{"policy Forbid while the previous run is queued", fireChange(1, 14, 6, now+180, forbid), fsm.Full, "3 0 0"},
		// The arguments are the run's number and the epoch.
		{"the previous run begins", beginChange(13, 6), fsm.OK, "2 1 0"},
		{"policy Forbid while the previous run is active", fireChange(1, 14, 6, now+180, forbid), fsm.Full, "2 1 0"},
		{"the previous run ends", reportChange(13, 6, succeeded), fsm.OK, "2 0 1"},
		{"now the same due time runs", fireChange(1, 14, 6, now+180, forbid), fsm.OK, "3 0 1"},
		{"policy Replace cancels the queued run", fireChange(1, 15, 6, now+240, replace), fsm.OK, "3 0 2"},
		{"put again changes nothing", putChange(1), fsm.OK, "3 0 2"},
		{"the last due time is remembered", fireChange(1, 16, 6, now+240, 0), fsm.Conflict, "3 0 2"},
		{"drop", dropChange(1), fsm.OK, "3 0 2"},
		{"drop twice", dropChange(1), fsm.NotFound, "3 0 2"},
		{"a dropped schedule starts no run", fireChange(1, 16, 6, now+300, 0), fsm.NotFound, "3 0 2"},
	} {
		if got := fx.apply(step.change)[0]; got.Code != step.want {
			t.Errorf("%s: %+v, want code %v", step.name, got, step.want)
		}
		runs := "0 0 0"
		if j := fx.state().Jobs()["daisy"]; j != nil {
			runs = fmt.Sprint(len(j.Queued), len(j.Active), len(j.Finished))
		}
		if runs != step.wantRuns {
			t.Errorf("%s: %s runs, want %s", step.name, runs, step.wantRuns)
		}
	}
}

func TestConfiguredSchedulesFollowConfiguration(t *testing.T) {
	fx := newFixture(t)
	// formatSchedules formats each schedule as number:position@last due time. The position gives the
	// order of creation, and the time is relative to the fixture's start, 1e12.
	formatSchedules := func() string {
		var formatted []string
		for _, sched := range fx.state().Schedules() {
			formatted = append(formatted,
				fmt.Sprintf("%d:%d@%d", sched.GetId()[15], sched.GetPosition(), sched.GetLastUnixMs()-1e12))
		}
		return strings.Join(formatted, " ")
	}
	// A new schedule's last due time is the time of its creation.
	fx.apply(putChange(9))
	fx.apply(configureChange(1, 1, 2))
	fx.apply(fireChange(2, 20, 1, 1e12+60, 0))
	fx.nowMs += 100
	fx.apply(configureChange(2, 2, 3))
	if got, want := formatSchedules(), "9:1@0 2:3@60 3:4@100"; got != want {
		t.Errorf("schedules after the second configuration = %s, want %s", got, want)
	}
	fx.apply(&wire.JobChange{
		Change: &wire.JobChange_Configure{Configure: &wire.JobConfigure{Epoch: 2, Unavailable: "no rights"}},
	})
	if got, want := formatSchedules(), "9:1@0 2:3@60 3:4@100"; got != want {
		t.Errorf("while no job can be run there are %s, want %s", got, want)
	}
	if got := fx.apply(dropChange(3))[0]; got.Code != fsm.NotFound {
		t.Errorf("result of dropping a configured schedule = %+v, want code NotFound", got)
	}
	fx.apply(configureChange(2))
	fx.apply(putChange(4))
	if got, want := formatSchedules(), "9:1@0 4:5@100"; got != want {
		t.Errorf("without configurations there are %s, want %s: positions are never reused", got, want)
	}
	after := fx.state().SchedulesAfter(1)
	if len(after) != 1 {
		t.Fatalf("SchedulesAfter(1) = %v, want one schedule", after)
	}
	if got := after[0].GetPosition(); got != 5 {
		t.Errorf("the schedule after position 1 is at position %d, want 5", got)
	}
	if fx.state().Config().GetSchedules() != nil {
		t.Error("the stored configuration holds a second copy of the schedules")
	}
}

func sameSchedules(a, b *State) bool {
	if len(a.schedules) != len(b.schedules) || len(a.schedulesByID) != len(b.schedulesByID) ||
		a.lastSchedulePosition != b.lastSchedulePosition {
		return false
	}
	for i := range a.schedules {
		if !proto.Equal(a.schedules[i], b.schedules[i]) {
			return false
		}
	}
	return true
}

func TestPutWithKeyReplacesEarlierSchedules(t *testing.T) {
	const internal, external = wire.CallerKind_CALLER_KIND_INTERNAL, wire.CallerKind_CALLER_KIND_OUTSIDE
	fx := newFixture(t)
	now := fx.nowMs
	for _, step := range []struct {
		name   string
		change *wire.JobChange
		want   string // each schedule as number@ms from now to its last due time, plus O if its caller is external
	}{
		{"first schedule of a key", putWithKeyChange(1, internal, nil, 1), "1@0"},
		{"another key", putWithKeyChange(2, internal, nil, 2), "1@0 2@100"},
		{"the first schedule fires", fireChange(1, 20, 1, now+60, 0), "1@60 2@100"},
		{"putting the same schedule again keeps its last due time", putWithKeyChange(1, internal, nil, 1), "1@60 2@100"},
		{"a replacement inherits the last due time", putWithKeyChange(1, internal, testID(1), 3), "2@100 3@60"},
		{"an unrelated schedule does not inherit it", putWithKeyChange(1, internal, nil, 4), "2@100 4@100"},
		{"nothing is inherited from another key", putWithKeyChange(1, internal, testID(2), 5), "2@100 5@100"},
		{"several schedules under one key", putWithKeyChange(1, internal, nil, 5, 6, 7), "2@100 5@100 6@100 7@100"},
		{"omitted schedules are deleted", putWithKeyChange(1, internal, nil, 7), "2@100 7@100"},
		{"an external caller cannot replace an internal caller's schedule",
			putWithKeyChange(1, external, nil, 8), "2@100 7@100 8@100O"},
		{"an external caller can replace an external caller's schedule",
			putWithKeyChange(1, external, nil, 9), "2@100 7@100 9@100O"},
		{"an external caller puts an existing schedule", putWithKeyChange(1, external, nil, 7), "2@100 7@100"},
		{"first put by an external caller", putWithKeyChange(3, external, nil, 10), "2@100 7@100 10@100O"},
		{"then put by an internal caller", putWithKeyChange(3, internal, nil, 10), "2@100 7@100 10@100"},
		{"the schedule is dropped", dropChange(10), "2@100 7@100"},
		{"then the key is free", putWithKeyChange(3, internal, nil, 10), "2@100 7@100 10@100"},
		{"a schedule is put without a key, as by an older release", putChange(11), "2@100 7@100 10@100 11@100"},
		{"then given a key", putWithKeyChange(4, internal, nil, 11), "2@100 7@100 10@100 11@100"},
		{"then replaced through that key", putWithKeyChange(4, internal, nil, 12), "2@100 7@100 10@100 12@100"},
	} {
		if got := fx.apply(step.change)[0]; got.Code != fsm.OK {
			t.Errorf("%s: result = %+v, want code OK", step.name, got)
		}
		fx.nowMs = now + 100
		var formatted []string
		for _, sched := range fx.state().Schedules() {
			text := fmt.Sprintf("%d@%d", sched.GetId()[15], sched.GetLastUnixMs()-now)
			if sched.GetCallerKind() == external {
				text += "O"
			}
			formatted = append(formatted, text)
		}
		if got := strings.Join(formatted, " "); got != step.want {
			t.Errorf("%s: schedules = %s, want %s", step.name, got, step.want)
		}
	}
	if run := fx.state().Schedule(testID(12)).GetLastRun(); run != nil {
		t.Errorf("LastRun of schedule 12 = %x, want none: only another key has had a run", run)
	}
}
