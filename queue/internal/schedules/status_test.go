package schedules

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const punctual = `{"Schedule":"@hourly","Path":"/","StartingDeadlineSeconds":"10m"}`

// at lets time pass until a time of day, such as 1h5m.
func (f *fixture) at(timeOfDay string) *fixture {
	offset, _ := time.ParseDuration(timeOfDay)
	synctest.Sleep(time.Until(time.Now().Truncate(24 * time.Hour).Add(offset)))
	return f
}

// set publishes the function, which depends on db, in the state that record describes.
func (f *fixture) set(entry string, record *wire.FunctionRecord) {
	spec, _ := function.Parse("shop", map[string]string{
		function.AnnotationSchedules: "[" + entry + "]", function.AnnotationDependsOn: "db",
	})
	record.Specification = function.Encode(spec)
	f.publish(record)
}

func (f *fixture) setDependency(record *wire.FunctionRecord) {
	f.version++
	record.Name = "db"
	record.Version = &wire.Version{Epoch: 1, Seq: f.version}
	f.service.config.Table.Apply(record)
}

func (f *fixture) mustApply(command raftcmd.Command) {
	f.t.Helper()
	if result := f.apply(command)[0]; result.Code != fsm.OK {
		f.t.Fatalf("apply(%+v) = %+v, want code OK", command, result)
	}
}

func (f *fixture) oldestCall() (oldest fsm.Call) {
	f.View(func(m *fsm.Machine) {
		for call := range m.UnfinishedCalls() {
			if oldest.Seq == 0 || call.Seq < oldest.Seq {
				oldest = call
			}
		}
	})
	return oldest
}

// attempt starts an attempt of the oldest call.
func (f *fixture) attempt() *fixture {
	f.t.Helper()
	f.apply(raftcmd.OpenSession{Name: "edge", Incarnation: "1"})
	var session fsm.Session
	f.View(func(m *fsm.Machine) { session, _ = m.SessionNamed("edge") })
	f.mustApply(raftcmd.Grant{ID: f.oldestCall().ID, Session: session.ID, Replica: "shop-0", MaxAttempts: 4})
	return f
}

// respond ends the attempt of the oldest call.
func (f *fixture) respond(status uint32) {
	f.t.Helper()
	call := f.oldestCall()
	finish := raftcmd.Finish{ID: call.ID, Fence: call.Fence, Status: status, Outcome: raftcmd.OutcomeDead}
	switch status {
	case 200:
		finish.Outcome = raftcmd.OutcomeSucceeded
	case 503:
		finish.Outcome = raftcmd.OutcomePostponed
		finish.NextAttemptUnixMs = time.Now().Add(10 * time.Minute).UnixMilli()
	}
	f.mustApply(finish)
}

// restart replaces the service with one that knows only the stored state.
func (f *fixture) restart(entry string) {
	f.stop()
	f.start()
	f.set(entry, &wire.FunctionRecord{})
}

// expect checks how the verdict ends. The empty text stands for a healthy schedule.
func (f *fixture) expect(want string) {
	f.t.Helper()
	got := f.service.Statuses(time.Now())[0].Failure().Describe()
	if !strings.HasSuffix(got, want) || (got == "") != (want == "") {
		f.t.Errorf("at %s: %q, want %q", time.Now().UTC().Format(time.TimeOnly), got, want)
	}
}

type statusCase struct {
	entry string
	play  func(*fixture)
}

func playAll(t *testing.T, cases map[string]statusCase) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f *fixture) {
				f.at("1s").set(c.entry, &wire.FunctionRecord{})
				c.play(f)
			})
		})
	}
}

func waitingForDependency() *wire.FunctionRecord {
	return &wire.FunctionRecord{ReasonCode: string(function.CodeDependencies), Reason: "it waits for db"}
}

func starting() *wire.FunctionRecord {
	return &wire.FunctionRecord{
		DesiredReplicas: 1,
		Replicas: []*wire.Replica{
			{Name: "shop-0", State: wire.ReplicaState_REPLICA_STATE_STARTING, Detail: "its port is closed"},
		},
	}
}

// forgetFinishedCalls deletes their records, as the queue does after ten minutes.
func (f *fixture) forgetFinishedCalls() {
	f.mustApply(raftcmd.CollectGarbage{FinishedBeforeUnixMs: time.Now().UnixMilli()})
	f.View(func(m *fsm.Machine) {
		if _, finished, _ := m.CallCounts(); finished > 0 {
			f.t.Fatalf("%d finished calls are still stored, want none", finished)
		}
	})
}

func TestSlowScheduleIsNotFailing(t *testing.T) {
	playAll(t, map[string]statusCase{
		"a long call": {hourly, func(f *fixture) {
			f.at("1h").attempt()
			f.at("3h30m").expect("")
			f.respond(200)
			f.expect("")
		}},
		"a time skipped while its call waits": {punctual, func(f *fixture) {
			f.mustApply(raftcmd.Accept{ID: raftcmd.ID{1}, Function: "shop"})
			f.attempt()
			f.at("2h30m").expect("")
		}},
		"a time skipped behind a call that succeeds": {punctual, func(f *fixture) {
			f.at("1h").attempt()
			f.at("2h20m").expect("")
			f.respond(200)
			f.expect("")
			f.at("2h31m").forgetFinishedCalls()
			f.expect("")
			if got := f.describe(); got.Problem != "" || got.Last == nil || got.Last.State != "Succeeded" {
				f.t.Errorf("Describe() = %+v, want the successful call and no problem", got)
			}
			f.restart(punctual)
			f.at("2h40m").expect("")
			f.callsAfter(20*time.Minute, 1)
		}},
		"a slow start": {hourly, func(f *fixture) {
			f.at("1h").set(hourly, starting())
			f.at("1h14m").expect("")
			f.set(hourly, &wire.FunctionRecord{})
			f.at("1h19m").expect("")
		}},
		"a long attempt after a refusal": {hourly, func(f *fixture) {
			f.at("1h").attempt().respond(503)
			f.at("1h10m").attempt()
			f.at("2h30m").expect("")
		}},
		"a queue of other calls": {hourly, func(f *fixture) {
			f.mustApply(raftcmd.Accept{ID: raftcmd.ID{1}, Function: "shop"})
			f.attempt()
			f.at("1h30m").expect("")
		}},
		"a catch-up call": {hourly, func(f *fixture) {
			f.stop()
			f.at("7h30m").restart(hourly)
			f.at("7h34m").expect("")
		}},
		"a slow dependency": {hourly, func(f *fixture) {
			f.setDependency(&wire.FunctionRecord{DesiredReplicas: 1})
			f.at("1h").set(hourly, waitingForDependency())
			f.at("1h20m").expect("")
			f.set(hourly, &wire.FunctionRecord{})
			f.at("1h24m").expect("")
		}},
		"a pause": {hourly, func(f *fixture) {
			f.set(hourly, &wire.FunctionRecord{PausedBy: "shop"})
			f.at("3h30m").expect("")
			f.set(hourly, &wire.FunctionRecord{})
			f.at("3h34m").expect("")
		}},
		"a time skipped during a pause, and a restart": {punctual, func(f *fixture) {
			f.at("1h").attempt().respond(200)
			f.set(punctual, &wire.FunctionRecord{PausedBy: "db"})
			f.at("2h10m1s").expect("")
			f.set(punctual, &wire.FunctionRecord{})
			f.expect("")
			f.restart(punctual)
			f.at("2h30m").expect("")
			if got := f.describe().Problem; !strings.Contains(got, "skipped during a pause") {
				f.t.Errorf("explained as %q", got)
			}
			f.callsAfter(30*time.Minute, 1)
		}},
	})
}

func TestStoppedScheduleIsFailing(t *testing.T) {
	playAll(t, map[string]statusCase{
		"failed calls": {hourly, func(f *fixture) {
			f.at("1h").attempt().respond(400)
			f.expect("failed: status 400")
			f.at("2h").attempt().expect("failed: status 400")
			f.respond(400)
			if got := f.service.Statuses(time.Now())[0].OverdueBy(time.Now()); got != time.Hour {
				f.t.Errorf("overdue by %s, want 1h", got)
			}
			f.at("3h").attempt().respond(200)
			f.expect("")
		}},
		"a cancelled call": {hourly, func(f *fixture) {
			f.mustApply(raftcmd.Cancel{ID: f.at("1h").oldestCall().ID})
			f.expect("was cancelled")
		}},
		"a time skipped before a pause": {punctual, func(f *fixture) {
			f.stop()
			f.at("1h30m").restart(punctual)
			f.expect("StartingDeadlineSeconds")
			f.at("1h31m").set(punctual, &wire.FunctionRecord{PausedBy: "shop"})
			f.at("1h40m").expect("StartingDeadlineSeconds")
		}},
		"a time skipped behind a call that fails": {punctual, func(f *fixture) {
			f.at("1h").attempt()
			f.at("2h20m").respond(400)
			f.at("2h25m").expect("failed: status 400")
		}},
		"a time skipped after a success": {punctual, func(f *fixture) {
			f.at("1h").attempt().respond(200)
			f.stop()
			f.at("2h30m").restart(punctual)
			f.at("2h35m").expect("StartingDeadlineSeconds")
		}},
		"a start that times out": {hourly, func(f *fixture) {
			f.at("1h").set(hourly, starting())
			failed := starting()
			failed.LastFailedStart = &wire.FailedStart{}
			f.at("1h15m").set(hourly, failed)
			f.at("1h20m1s").expect(": its port is closed")
		}},
		"a start that no scaler ends": {hourly, func(f *fixture) {
			f.at("1h").set(hourly, starting())
			f.at("7h5m").expect("")
			f.at("7h5m1s").expect(": its port is closed")
		}},
		"a replica that is no longer ready": {hourly, func(f *fixture) {
			unready := starting()
			unready.Replicas[0].WasReady = true
			f.at("1h").set(hourly, unready)
			f.at("1h5m1s").expect(": its port is closed")
		}},
		"a refused call": {hourly, func(f *fixture) {
			f.at("1h").attempt().respond(503)
			f.at("1h55m").attempt().respond(503)
			f.expect("")
			f.at("2h").expect("the next is due: status 503")
		}},
		"no replica": {hourly, func(f *fixture) {
			f.set(hourly, &wire.FunctionRecord{Obstacles: []string{"exceeded quota"}})
			f.at("1h5m").expect("")
			f.at("1h5m1s").expect(": exceeded quota")
			f.attempt().expect("")
		}},
		"no replica, and a new leader": {hourly, func(f *fixture) {
			f.set(hourly, &wire.FunctionRecord{Obstacles: []string{"exceeded quota"}})
			f.at("1h4m").stop()
			f.lead()
			f.at("1h5m1s").expect(": exceeded quota")
		}},
		"a dependency that has failed": {hourly, func(f *fixture) {
			f.setDependency(&wire.FunctionRecord{DesiredReplicas: 1, LastFailedStart: &wire.FailedStart{}})
			f.at("1h").set(hourly, waitingForDependency())
			f.at("1h6m").expect(": it waits for db")
		}},
		"a full disk": {hourly, func(f *fixture) {
			f.isDiskFull.Store(true)
			f.at("1h6m").expect(": the disk is full")
		}},
	})
}
