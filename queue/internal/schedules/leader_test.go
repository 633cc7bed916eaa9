package schedules

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/schedule"
	"github.com/slimfaas/slimfaas/queue/internal/naming"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// fixture runs a Service on the state machine without Raft, whose heartbeats would make a month too slow. Its clock
// starts at midnight UTC on 1 January 2000.
type fixture struct {
	t          *testing.T
	service    *Service
	version    uint64
	stop       func()
	losesReply atomic.Bool // the next proposal is applied, but fails
	isDiskFull atomic.Bool

	mu      sync.Mutex
	machine *fsm.Machine
}

func simulate(t *testing.T, test func(*fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, machine: fsm.New(schedule.Kind)}
		f.start()
		test(f)
	})
}

// start runs a new Service with an empty function table.
func (f *fixture) start() {
	functions := functiontable.New()
	f.service = New(Config{
		Node:           f,
		Table:          functions,
		Names:          naming.NewResolver(functions, func() *wire.TableDigest { return nil }),
		AbsenceTimeout: 24 * time.Hour,
		Log:            slog.New(slog.DiscardHandler),
	})
	functions.MarkSynced()
	f.lead()
}

func (*fixture) ReadBarrier(context.Context) error { return nil }

func (f *fixture) CallRejectionReason() string {
	if f.isDiskFull.Load() {
		return "the disk is full"
	}
	return ""
}

func (f *fixture) View(read func(*fsm.Machine)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	read(f.machine)
}

func (f *fixture) Propose(_ context.Context, commands []raftcmd.Command) ([]fsm.Result, uint64, error) {
	results := f.apply(commands...)
	if f.losesReply.Swap(false) {
		return nil, 0, errors.New("outcome unknown")
	}
	return results, 0, nil
}

func (f *fixture) apply(commands ...raftcmd.Command) (results []fsm.Result) {
	f.View(func(m *fsm.Machine) {
		results, _, _ = m.Apply(m.AppliedIndex()+1, raftcmd.Batch{NowUnixMs: time.Now().UnixMilli(), Commands: commands})
	})
	return results
}

func (f *fixture) lead() {
	ctx, cancel := context.WithCancel(f.t.Context())
	go f.service.RunAsLeader(ctx)
	f.stop = func() {
		cancel()
		synctest.Wait()
	}
}

func (f *fixture) publish(record *wire.FunctionRecord) {
	f.version++
	record.Name = "shop"
	record.Version = &wire.Version{Epoch: 1, Seq: f.version}
	f.service.config.Table.Apply(record)
	synctest.Wait()
}

func (f *fixture) declare(entries string) {
	spec, _ := function.Parse("shop", map[string]string{function.AnnotationSchedules: "[" + entries + "]"})
	f.publish(&wire.FunctionRecord{Specification: function.Encode(spec)})
}

// callsAfter lets time pass, and returns the unfinished calls after it has made them dead letters.
func (f *fixture) callsAfter(d time.Duration, want int) (calls []fsm.Call) {
	f.t.Helper()
	synctest.Sleep(d)
	f.View(func(m *fsm.Machine) { calls = slices.Collect(m.UnfinishedCalls()) })
	if len(calls) != want {
		f.t.Fatalf("%d calls at %s, want %d", len(calls), time.Now().UTC(), want)
	}
	for _, call := range calls {
		f.apply(raftcmd.Expire{ID: call.ID, Error: "failed"})
	}
	return calls
}

func (f *fixture) describe() callview.Schedule {
	views, _ := f.service.Describe(f.t.Context(), "shop")
	return views[0]
}

func (f *fixture) expectStored(want int) {
	f.t.Helper()
	f.View(func(m *fsm.Machine) {
		if stored := maps.Collect(fsm.StateOf[*schedule.State](m).All()); len(stored) != want {
			f.t.Errorf("stored: %v, want %d schedules", stored, want)
		}
	})
}

const hourly = `{"Schedule":"@hourly","Path":"/"}`

// In Paris, 02:30 does not exist on 26 March 2000, and occurs twice on 29 October.
func TestMonthWithDaylightSavingChange(t *testing.T) {
	testkit.SkipIfShort(t)
	for month, want := range map[time.Month][]string{
		time.March: slices.Concat(slices.Repeat([]string{"02:30:00+01:00"}, 25), []string{"03:00:00+02:00"},
			slices.Repeat([]string{"02:30:00+02:00"}, 5)),
		time.October: append(slices.Repeat([]string{"02:30:00+02:00"}, 29), "02:30:00+01:00", "02:30:00+01:00"),
	} {
		simulate(t, func(f *fixture) {
			f.callsAfter(time.Until(time.Date(2000, month, 1, 0, 0, 0, 0, time.UTC)), 0)
			f.declare(`{"Schedule":"30 2 * * *","TimeZone":"Europe/Paris","Path":"/"}`)
			for day, timeOfDay := range want {
				dueText := time.Now().UTC().Format("2006-01-02T") + timeOfDay
				dueAt, _ := time.Parse(time.RFC3339, dueText)
				midnight := time.Now().Add(24 * time.Hour)
				next := f.describe().NextAt
				f.losesReply.Store(day%3 == 0)
				call := f.callsAfter(time.Until(dueAt), 1)[0]
				if last := f.describe().Last; next != dueText || last.DueAt != dueText || call.EnqueuedUnixMs != dueAt.UnixMilli() {
					f.t.Errorf("announced %s, made %+v at %d, want %s", next, last, call.EnqueuedUnixMs, dueText)
				}
				if day%2 == 0 {
					f.stop()
					f.lead()
				}
				f.callsAfter(time.Until(midnight), 0)
			}
		})
	}
}

func TestUnfinishedCallHoldsBackAllButTheLatestTime(t *testing.T) {
	simulate(t, func(f *fixture) {
		f.declare(hourly + "," + hourly)
		f.callsAfter(5*time.Hour+10*time.Minute, 1)
		call := f.callsAfter(time.Minute, 1)[0]
		f.callsAfter(30*time.Minute, 0)

		selector := raftcmd.DeadLetterSelector{Function: "shop", ID: call.ID}
		f.apply(raftcmd.Redrive{DeadLetterSelector: selector})
		f.callsAfter(time.Hour, 1)
		f.apply(raftcmd.Purge{DeadLetterSelector: selector})
		last := f.describe().Last
		if last.State != "Dead" || last.LastError != "failed" || last.DueAt != "2000-01-01T05:00:00Z" {
			f.t.Errorf("after the call is gone, the result is %+v", last)
		}
	})
}

func TestLatestMissedTimeIsCalledWithinItsDeadline(t *testing.T) {
	const entries = hourly + `,{"Schedule":"@hourly","Path":"/punctual","StartingDeadlineSeconds":"5m"}`
	for name, outage := range map[string][2]func(*fixture){
		"no leader": {func(f *fixture) { f.stop() }, (*fixture).lead},
		"full disk": {func(f *fixture) { f.isDiskFull.Store(true) }, func(f *fixture) { f.isDiskFull.Store(false) }},
		"pause": {
			func(f *fixture) { f.set(entries, &wire.FunctionRecord{PausedBy: "shop"}) },
			func(f *fixture) { f.declare(entries) },
		},
		"redeployment": {
			func(f *fixture) { f.publish(&wire.FunctionRecord{Deleted: true}) }, func(f *fixture) { f.declare(entries) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f *fixture) {
				f.declare(entries)
				outage[0](f)
				f.callsAfter(3*time.Hour+10*time.Minute, 0)
				outage[1](f)
				f.callsAfter(time.Minute, 1)
				f.callsAfter(48*time.Minute, 0)
				f.callsAfter(time.Minute, 2)
			})
		})
	}
}

func TestOnlyDeclaredSchedulesAreStored(t *testing.T) {
	simulate(t, func(f *fixture) {
		f.declare(`{"Schedule":"@hourly"}`)
		f.expectStored(0)
		f.declare(hourly)
		f.expectStored(1)
		f.declare("")
		f.expectStored(0)
		f.declare(hourly)
		f.publish(&wire.FunctionRecord{Deleted: true})
		f.callsAfter(25*time.Hour, 0)
		f.expectStored(0)
	})
}

// Otherwise restoring the entry would start a second call beside the first.
func TestScheduleIsKeptWhileItsCallIsUnfinished(t *testing.T) {
	simulate(t, func(f *fixture) {
		f.declare(hourly)
		f.at("1h").declare("")
		f.expectStored(1)
		f.at("1h30m").declare(hourly)
		f.callsAfter(time.Hour, 1)
		f.declare("")
		f.expectStored(0)
	})
}

func TestBlockedTimeIsCalledSoonAfterThePreviousCallEnds(t *testing.T) {
	simulate(t, func(f *fixture) {
		f.declare(hourly)
		f.callsAfter(2*time.Hour+5*time.Second, 1)
		f.callsAfter(2*time.Second, 1)
	})
}

func TestResumeSendsTheCallThatIsStillWithinItsDeadline(t *testing.T) {
	simulate(t, func(f *fixture) {
		f.set(punctual, &wire.FunctionRecord{PausedBy: "shop"})
		f.at("1h9m59s").callsAfter(0, 0)
		f.declare(punctual)
		f.callsAfter(0, 1)
	})
}

func TestCallNamesItsDueTime(t *testing.T) {
	simulate(t, func(f *fixture) {
		f.declare(hourly)
		owner, _ := f.service.config.Table.Get("shop")
		l := leader{Service: f.service}
		fire, err := l.buildCall(declared{owner.Spec.ScheduledCalls[0], owner}, time.UnixMilli(1234))
		var request wire.StoredRequest
		if err != nil || proto.Unmarshal(fire.GetPayload(), &request) != nil {
			t.Fatal(err)
		}
		want := &wire.Header{Name: "SlimFaas-Scheduled-At", Values: []string{"1234"}}
		if headers := request.GetHeaders(); len(headers) != 1 || !proto.Equal(headers[0], want) {
			t.Errorf("got %v, want %v", headers, want)
		}
	})
}

func TestScheduleRestartsAfterClockWasFarAhead(t *testing.T) {
	simulate(t, func(f *fixture) {
		f.declare(hourly)
		id := idOf(&wire.FunctionRecord{Name: "shop"}, function.ScheduledCall{
			Schedule: "@hourly",
			TimeZone: "UTC",
			Method:   "POST",
			Path:     "/",
		})
		nextYear := time.Now().AddDate(1, 0, 0).UnixMilli()
		fire := schedule.EncodeCommand(&wire.CallScheduleCommand{
			Schedule: id[:],
			Command: &wire.CallScheduleCommand_Fire{
				Fire: &wire.CallScheduleFire{DueUnixMs: nextYear, Call: id[:], Function: "shop"},
			},
		})
		f.View(func(m *fsm.Machine) {
			m.Apply(m.AppliedIndex()+1, raftcmd.Batch{NowUnixMs: nextYear, Commands: []raftcmd.Command{fire}})
		})
		f.callsAfter(time.Minute, 1)
		f.apply(raftcmd.RewindClock{ToUnixMs: time.Now().UnixMilli()})
		f.callsAfter(time.Hour, 1)
	})
}
