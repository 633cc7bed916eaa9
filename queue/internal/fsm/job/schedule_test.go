package job

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	forbid  = wire.JobConcurrency_JOB_CONCURRENCY_FORBID
	replace = wire.JobConcurrency_JOB_CONCURRENCY_REPLACE
)

func schedules(ids ...int) (all []*wire.JobSchedule) {
	for _, n := range ids {
		all = append(all, &wire.JobSchedule{Id: id(n), Job: "daisy", Schedule: []byte(`{}`)})
	}
	return all
}

func put(ids ...int) *wire.JobChange {
	return &wire.JobChange{Change: &wire.JobChange_Put{Put: &wire.JobPut{Schedules: schedules(ids...)}}}
}

// under puts schedules under a key.
func under(key byte, by wire.CallerKind, replaces []byte, ids ...int) *wire.JobChange {
	all := schedules(ids...)
	for _, one := range all {
		one.CallerKind, one.Key, one.Replaces = by, []byte{key}, replaces
	}
	return &wire.JobChange{Change: &wire.JobChange_Put{Put: &wire.JobPut{Schedules: all}}}
}

func configure(epoch uint64, ids ...int) *wire.JobChange {
	return &wire.JobChange{Change: &wire.JobChange_Configure{Configure: &wire.JobConfigure{Epoch: epoch, Schedules: schedules(ids...)}}}
}

func drop(n int) *wire.JobChange {
	return &wire.JobChange{Change: &wire.JobChange_Drop{Drop: &wire.JobDrop{Id: id(n)}}}
}

// fire starts run n by a schedule.
func fire(schedule, n int, epoch uint64, instant int64, how wire.JobConcurrency) *wire.JobChange {
	return &wire.JobChange{Change: &wire.JobChange_Fire{Fire: &wire.JobFire{
		Epoch: epoch, Schedule: id(schedule), InstantUnixMs: instant, Concurrency: how, Run: &wire.JobSubmit{Id: id(n), Job: "daisy", Request: []byte(`{}`)},
	}}}
}

func TestAnInstantIsFiredOnce(t *testing.T) {
	w := newWorld(t)
	now := w.now
	for _, step := range []struct {
		what   string
		change *wire.JobChange
		want   fsm.Code
		runs   string // what there is afterwards: queued, begun, ended
	}{
		{"put", put(1, 2), fsm.OK, "0 0 0"},
		{"an instant before it was put", fire(1, 10, 5, now, 0), fsm.Conflict, "0 0 0"},
		{"the next one", fire(1, 10, 5, now+60, 0), fsm.OK, "1 0 0"},
		{"the same again, by the next leader", fire(1, 11, 6, now+60, 0), fsm.Conflict, "1 0 0"},
		{"one in between", fire(1, 11, 6, now+30, 0), fsm.Conflict, "1 0 0"},
		{"a deposed leader", fire(1, 11, 5, now+120, 0), fsm.Stale, "1 0 0"},
		{"the other schedule has instants of its own", fire(2, 12, 6, now+60, 0), fsm.OK, "2 0 0"},
		{"Allow", fire(1, 13, 6, now+120, 0), fsm.OK, "3 0 0"},
		{"Forbid while the run before waits", fire(1, 14, 6, now+180, forbid), fsm.Full, "3 0 0"},
		{"it begins", begin(13, 6), fsm.OK, "2 1 0"},
		{"Forbid while it runs", fire(1, 14, 6, now+180, forbid), fsm.Full, "2 1 0"},
		{"it ends", report(13, 6, succeeded), fsm.OK, "2 0 1"},
		{"now the same instant runs", fire(1, 14, 6, now+180, forbid), fsm.OK, "3 0 1"},
		{"Replace cancels what waits", fire(1, 15, 6, now+240, replace), fsm.OK, "3 0 2"},
		{"put again changes nothing", put(1), fsm.OK, "3 0 2"},
		{"what was fired is remembered", fire(1, 16, 6, now+240, 0), fsm.Conflict, "3 0 2"},
		{"drop", drop(1), fsm.OK, "3 0 2"},
		{"drop twice", drop(1), fsm.NotFound, "3 0 2"},
		{"a dropped one starts nothing", fire(1, 16, 6, now+300, 0), fsm.NotFound, "3 0 2"},
	} {
		if got := w.apply(step.change)[0]; got.Code != step.want {
			t.Errorf("%s: %+v, want code %v", step.what, got, step.want)
		}
		runs := "0 0 0"
		if j := w.state().Jobs()["daisy"]; j != nil {
			runs = fmt.Sprint(len(j.Queued), len(j.Begun), len(j.Ended))
		}
		if runs != step.runs {
			t.Errorf("%s: %s runs, want %s", step.what, runs, step.runs)
		}
	}
}

func TestSchedulesOfConfigurationsFollowThem(t *testing.T) {
	w := newWorld(t)
	show := func() string {
		var all []string
		for _, one := range w.state().Schedules() {
			all = append(all, fmt.Sprintf("%d:%d@%d", one.GetId()[15], one.GetPlace(), one.GetLastUnixMs()-1e12))
		}
		return strings.Join(all, " ")
	}
	w.apply(put(9))
	w.apply(configure(1, 1, 2))
	w.apply(fire(2, 20, 1, 1e12+60, 0))
	w.now += 100
	w.apply(configure(2, 2, 3))
	if got, want := show(), "9:1@0 2:3@60 3:4@100"; got != want {
		t.Errorf("there are %s, want %s", got, want)
	}
	w.apply(&wire.JobChange{Change: &wire.JobChange_Configure{Configure: &wire.JobConfigure{Epoch: 2, Unavailable: "no rights"}}})
	if got, want := show(), "9:1@0 2:3@60 3:4@100"; got != want {
		t.Errorf("while no job can be run there are %s, want %s", got, want)
	}
	if got := w.apply(drop(3))[0]; got.Code != fsm.NotFound {
		t.Errorf("a caller dropped a schedule of a configuration: %+v", got)
	}
	w.apply(configure(2))
	w.apply(put(4))
	if got, want := show(), "9:1@0 4:5@100"; got != want {
		t.Errorf("without configurations there are %s, want %s: a place is never given twice", got, want)
	}
	if after := w.state().SchedulesAfter(1); len(after) != 1 || after[0].GetPlace() != 5 {
		t.Errorf("after place 1 come %v", after)
	}
	if w.state().Configured().GetSchedules() != nil {
		t.Error("schedules are kept twice")
	}
}

func sameSchedules(a, b *State) bool {
	if len(a.schedules) != len(b.schedules) || len(a.schedulesByID) != len(b.schedulesByID) || a.lastSchedulePosition != b.lastSchedulePosition {
		return false
	}
	for i := range a.schedules {
		if !proto.Equal(a.schedules[i], b.schedules[i]) {
			return false
		}
	}
	return true
}

func TestOneKeyHasItsLastSchedules(t *testing.T) {
	const inside, outside = wire.CallerKind_CALLER_KIND_INTERNAL, wire.CallerKind_CALLER_KIND_OUTSIDE
	w := newWorld(t)
	now := w.now
	for _, step := range []struct {
		what   string
		change *wire.JobChange
		want   string // number, what was fired, and O for one from outside
	}{
		{"the first", under(1, inside, nil, 1), "1@0"},
		{"another key", under(2, inside, nil, 2), "1@0 2@100"},
		{"it fires", fire(1, 20, 1, now+60, 0), "1@60 2@100"},
		{"the same again", under(1, inside, nil, 1), "1@60 2@100"},
		{"another one is due at the same times", under(1, inside, id(1), 3), "2@100 3@60"},
		{"and one at others", under(1, inside, nil, 4), "2@100 4@100"},
		{"one of another key is not followed", under(1, inside, id(2), 5), "2@100 5@100"},
		{"several", under(1, inside, nil, 5, 6, 7), "2@100 5@100 6@100 7@100"},
		{"fewer", under(1, inside, nil, 7), "2@100 7@100"},
		{"somebody outside cannot replace it", under(1, outside, nil, 8), "2@100 7@100 8@100O"},
		{"but what such callers have put", under(1, outside, nil, 9), "2@100 7@100 9@100O"},
		{"and puts the same as is there", under(1, outside, nil, 7), "2@100 7@100"},
		{"outside first", under(3, outside, nil, 10), "2@100 7@100 10@100O"},
		{"then it is known to be inside", under(3, inside, nil, 10), "2@100 7@100 10@100"},
		{"it was dropped", drop(10), "2@100 7@100"},
		{"then the key is free", under(3, inside, nil, 10), "2@100 7@100 10@100"},
		{"put while a member read no keys", put(11), "2@100 7@100 10@100 11@100"},
		{"then taken over", under(4, inside, nil, 11), "2@100 7@100 10@100 11@100"},
		{"and replaced", under(4, inside, nil, 12), "2@100 7@100 10@100 12@100"},
	} {
		if got := w.apply(step.change)[0]; got.Code != fsm.OK {
			t.Errorf("%s: %+v", step.what, got)
		}
		w.now = now + 100
		var all []string
		for _, one := range w.state().Schedules() {
			text := fmt.Sprintf("%d@%d", one.GetId()[15], one.GetLastUnixMs()-now)
			if one.GetCallerKind() == outside {
				text += "O"
			}
			all = append(all, text)
		}
		if got := strings.Join(all, " "); got != step.want {
			t.Errorf("%s: there are %s, want %s", step.what, got, step.want)
		}
	}
	if run := w.state().Schedule(id(12)).GetLastRun(); run != nil {
		t.Errorf("a schedule has the run of another key: %x", run)
	}
}
