package jobapi

import (
	"cmp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	jobfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// timeline plays the scaler for the job "backup", which has one hourly schedule. Its clock starts at midnight.
type timeline struct {
	Node         // only the methods below are used
	t            *testing.T
	machine      *fsm.Machine
	service      *Service
	leadingSince time.Time
	waits        []*wire.JobWait // what the scaler reports while time passes
	runCount     byte
	request      string // of the next runs
	payloads     map[uint64][]byte
}

var scheduleID = []byte("0123456789abcdef")

func (l *timeline) View(read func(*fsm.Machine)) { read(l.machine) }
func (*timeline) CallRejectionReason() string    { return "" }

func (l *timeline) Payload(seq uint64) ([]byte, error) { return l.payloads[seq], nil }

func newTimeline(t *testing.T, options string) *timeline {
	l := &timeline{
		t:            t,
		machine:      fsm.New(jobfsm.Kind),
		leadingSince: time.Now(),
		request:      "{}",
		payloads:     map[uint64][]byte{},
	}
	l.service = New(Config{Node: l, LeadingSince: func() time.Time { return l.leadingSince }})
	l.configure("", options)
	return l
}

// configure adds JSON fields to the job and to its schedule. A stored schedule does not change.
func (l *timeline) configure(jobOptions, options string) {
	l.apply(&wire.JobChange{Change: &wire.JobChange_Configure{Configure: &wire.JobConfigure{
		Jobs: []*wire.JobConfiguration{{Name: "backup", Configuration: []byte(`{"Image":"backup"` + jobOptions + `}`)}},
		Schedules: []*wire.JobSchedule{
			{Id: scheduleID, Job: "backup", Schedule: []byte(`{"Schedule":"@hourly"` + options + `}`)},
		},
	}}})
}

func (l *timeline) apply(change *wire.JobChange) {
	l.t.Helper()
	command, _ := jobfsm.EncodeCommand(change)
	batch := raftcmd.Batch{NowUnixMs: time.Now().UnixMilli(), Commands: []raftcmd.Command{command}}
	if results, _, _ := l.machine.Apply(l.machine.AppliedIndex()+1, batch); results[0].Code != fsm.OK {
		l.t.Fatalf("Apply(%v) = %+v, want code OK", change, results[0])
	}
	if submit := cmp.Or(change.GetSubmit(), change.GetFire().GetRun()); submit != nil {
		run := fsm.StateOf[*jobfsm.State](l.machine).Run(raftcmd.ID(submit.GetId()))
		l.payloads[run.GetRequestSeq()] = submit.GetRequest()
	}
}

// at lets time pass until a time of day, such as 1h5m.
func (l *timeline) at(timeOfDay string) *timeline {
	offset, _ := time.ParseDuration(timeOfDay)
	for end := time.Now().Truncate(24 * time.Hour).Add(offset); time.Now().Before(end); {
		step := min(10*time.Second, time.Until(end))
		notify.Sleep(l.t.Context(), step)
		for _, wait := range l.waits {
			if !wait.GetExpected() {
				wait.WaitedMs += step.Milliseconds()
			}
		}
		l.service.waits.record(l.waits, time.Now())
	}
	return l
}

// elect makes another running node the leader. It has heard nothing from the scaler.
func (l *timeline) elect() {
	l.leadingSince = time.Now()
	l.service.waits = waitLog{}
}

// restart ends a time in which SlimFaas was off.
func (l *timeline) restart() {
	l.elect()
	l.service.startedAt = time.Now()
}

// awaitRetry reports that an attempt of a started run has ended, and that the platform backs off.
func (l *timeline) awaitRetry(id []byte, attempts uint32, backoff time.Duration, reason string) {
	l.waits = []*wire.JobWait{
		{Job: "backup", Run: id, Attempts: attempts, Reason: reason, WaitedMs: -backoff.Milliseconds()},
	}
}

func (l *timeline) waitFor(reason string, isExpected bool) {
	l.waits = []*wire.JobWait{{Job: "backup", Reason: reason, Expected: isExpected}}
}

func (l *timeline) newRun() *wire.JobSubmit {
	l.runCount++
	id := raftcmd.ID{l.runCount}
	return &wire.JobSubmit{Id: id[:], Job: "backup", Request: []byte(l.request)}
}

func (l *timeline) submit() []byte {
	run := l.newRun()
	l.apply(&wire.JobChange{Change: &wire.JobChange_Submit{Submit: run}})
	return run.GetId()
}

func (l *timeline) fire() []byte {
	run := l.newRun()
	l.apply(&wire.JobChange{Change: &wire.JobChange_Fire{Fire: &wire.JobFire{
		Schedule:      scheduleID,
		InstantUnixMs: time.Now().Truncate(time.Hour).UnixMilli(),
		Run:           run,
	}}})
	return run.GetId()
}

func (l *timeline) begin(id []byte) []byte {
	l.apply(&wire.JobChange{Change: &wire.JobChange_Begin{Begin: &wire.JobBegin{Id: id}}})
	return id
}

func (l *timeline) report(run *wire.JobRun) []byte {
	l.apply(&wire.JobChange{Change: &wire.JobChange_Report{Report: &wire.JobReport{Run: run}}})
	return run.GetId()
}

// started reports the start of a begun run's process.
func (l *timeline) started(id []byte) []byte {
	l.waits = nil
	return l.report(&wire.JobRun{Id: id, State: wire.JobRunState_JOB_RUN_STATE_BEGUN, BegunUnixMs: time.Now().UnixMilli()})
}

func (l *timeline) start(id []byte) []byte { return l.started(l.begin(id)) }

// end ends a started run, as a success if failure is empty.
func (l *timeline) end(id []byte, failure string) {
	state := wire.JobRunState_JOB_RUN_STATE_SUCCEEDED
	if failure != "" {
		state = wire.JobRunState_JOB_RUN_STATE_FAILED
	}
	startedAtMs := fsm.StateOf[*jobfsm.State](l.machine).Run(raftcmd.ID(id)).GetBegunUnixMs()
	l.report(&wire.JobRun{Id: id, State: state, BegunUnixMs: startedAtMs, Detail: failure})
}

func (l *timeline) cancel(id []byte) {
	l.apply(&wire.JobChange{Change: &wire.JobChange_Cancel{Cancel: &wire.JobCancel{Id: id}}})
}

// expect checks how the verdict ends. The empty text stands for a healthy schedule.
func (l *timeline) expect(want string) {
	l.t.Helper()
	statuses, waiting := l.service.ScheduleStatuses(time.Now())
	got := statuses[0].Failure().Describe()
	for _, run := range waiting {
		got += " note: " + run.GetDetail()
	}
	isOverdue := statuses[0].OverdueBy(time.Now()) > 0
	if !strings.HasSuffix(got, want) || (got == "") != (want == "") || isOverdue != statuses[0].IsFailing() {
		l.t.Errorf("at %s: %q, overdue: %t; want %q", time.Now().UTC().Format(time.TimeOnly), got, isOverdue, want)
	}
}

const (
	forbid       = `,"ConcurrencyPolicy":"Forbid"`
	replace      = `,"ConcurrencyPolicy":"Replace"`
	withDeadline = `,"StartingDeadlineSeconds":600`
	daily        = `,"Schedule":"0 1 * * *"` // overrides the hourly one
	fourHours    = `"ActiveDeadlineSeconds":14400`
	noDeadline   = ", and has no ActiveDeadlineSeconds"
)

type timelineCase struct {
	options string
	play    func(*timeline)
}

func playAll(t *testing.T, cases map[string]timelineCase) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { c.play(newTimeline(t, c.options)) })
		})
	}
}

func TestSlowScheduleIsNotFailing(t *testing.T) {
	playAll(t, map[string]timelineCase{
		"a long run": {forbid, func(l *timeline) {
			l.configure(","+fourHours, forbid)
			run := l.start(l.at("1h").fire())
			l.at("4h30m").expect("")
			l.end(run, "")
			l.at("4h31m").expect("")
		}},
		"behind a run by hand that has its own deadline": {"", func(l *timeline) {
			l.request = "{" + fourHours + "}"
			l.start(l.submit())
			l.at("1h").fire()
			l.at("4h5m").expect("")
		}},
		"behind runs that keep ending": {"", func(l *timeline) {
			runs := [][]byte{l.submit(), l.submit(), l.submit()}
			l.start(runs[0])
			l.at("1h").fire()
			l.at("2h4m").end(runs[0], "")
			l.start(runs[1])
			l.at("3h5m").expect("")
			l.end(runs[1], "exit status 1")
			l.start(runs[2])
			l.at("4h5m").expect("")
		}},
		"a run by hand behind a hung one is no note": {daily, func(l *timeline) {
			l.start(l.submit())
			l.submit()
			l.at("59m").expect("")
		}},
		"a time that Forbid skips behind a run that succeeds": {forbid + withDeadline, func(l *timeline) {
			run := l.start(l.at("1h").fire())
			l.at("2h20m").expect("")
			l.end(run, "")
			l.at("2h50m").expect("")
			l.cancel(run) // deletes its record
			l.expect("")
			l.at("3h11m").expect("StartingDeadlineSeconds") // nothing was running at 3h
		}},
		"a queue of runs": {"", func(l *timeline) {
			first, second := l.start(l.submit()), l.submit()
			scheduled := l.at("1h").fire()
			l.at("1h30m").expect("")
			l.end(first, "")
			l.at("1h34m").expect("")
			l.start(second)
			l.at("1h50m").end(second, "")
			l.begin(scheduled)
			l.at("1h54m").expect("")
		}},
		"a catch-up run": {"", func(l *timeline) {
			l.at("7h30m").restart()
			l.at("7h31m").expect("")
			l.begin(l.fire())
			l.at("7h35m").expect("")
		}},
		"a slow dependency": {"", func(l *timeline) {
			run := l.at("1h").fire()
			l.waitFor("it is waiting for the function db", true)
			l.at("1h20m").expect("")
			l.waitFor("pulling the image", false)
			l.begin(run)
			l.at("1h24m").expect("")
		}},
		"a pause that skips times": {forbid + withDeadline, func(l *timeline) {
			run := l.at("1h").fire()
			l.waitFor("it is waiting for the function db", true)
			l.at("3h30m").expect("")
			l.end(l.start(run), "")
			l.at("3h50m").expect("")
		}},
		"a pause that replaces runs": {replace, func(l *timeline) {
			run := l.at("1h").fire()
			l.waitFor("it is waiting for the function db", true)
			next := l.at("2h").fire()
			l.cancel(run)
			l.at("2h30m").expect("")
			l.start(next)
			l.at("2h40m").expect("")
		}},
		"an engine restart": {"", func(l *timeline) {
			run := l.begin(l.at("1h").fire())
			l.waitFor("the engine does not respond", false)
			l.at("1h4m").expect("")
			l.started(run)
			l.at("1h30m").expect("")
		}},
		"retries with a long back-off": {forbid, func(l *timeline) {
			run := l.start(l.at("1h").fire())
			for i, until := range []string{"1h14m", "1h28m", "1h42m"} {
				l.awaitRetry(run, uint32(7+i), 10*time.Minute, "exit status 1")
				l.at(until).expect("")
			}
			l.started(run)
			l.at("3h").expect("")
		}},
		"a retry in its init container": {"", func(l *timeline) {
			run := l.start(l.at("1h").fire())
			l.waits = []*wire.JobWait{{Job: "backup", Run: run, Expected: true}}
			l.at("1h30m").expect("")
		}},
		"a new leader just after a pause": {"", func(l *timeline) {
			run := l.at("1h").fire()
			l.waitFor("it is waiting for the function db", true)
			l.at("1h30m").waitFor("pulling the image", false)
			l.begin(run)
			l.at("1h31m").elect()
			l.expect("")
			l.at("1h35m").expect("")
		}},
		"a run by hand that fails": {"", func(l *timeline) {
			l.end(l.start(l.at("1h").fire()), "")
			l.end(l.start(l.submit()), "exit status 1")
			l.at("1h30m").expect("")
		}},
	})
}

func TestStoppedScheduleIsFailing(t *testing.T) {
	playAll(t, map[string]timelineCase{
		"a failed run": {"", func(l *timeline) {
			l.end(l.start(l.at("1h").fire()), "exit status 1")
			l.expect("failed: exit status 1")
			run := l.start(l.at("2h").fire())
			l.expect("failed: exit status 1")
			l.end(run, "")
			l.expect("")
		}},
		"a cancelled run, which is then deleted": {"", func(l *timeline) {
			run := l.at("1h").fire()
			l.cancel(run)
			l.expect("was cancelled")
			l.cancel(run)
			l.expect("failed: its record has been deleted")
		}},
		"a skipped time": {withDeadline, func(l *timeline) {
			l.at("1h30m").restart()
			l.expect("StartingDeadlineSeconds")
			l.end(l.start(l.at("2h").fire()), "")
			l.expect("")
		}},
		"no scaler": {"", func(l *timeline) {
			l.at("1h5m").expect("")
			l.at("1h5m1s").expect("no scaler has created the run")
		}},
		"a wait without a known cause": {"", func(l *timeline) {
			l.begin(l.at("1h").fire())
			l.at("1h5m1s").expect("has not started for more than 5m")
		}},
		"a container that never starts": {forbid, func(l *timeline) {
			run := l.begin(l.at("1h").fire())
			l.waitFor("secret not found", false)
			l.at("1h5m").expect("")
			l.at("1h5m1s").expect(": secret not found")
			l.at("3h").expect(": secret not found")
			l.started(run)
			l.expect("")
		}},
		"a run that is requeued again and again": {"", func(l *timeline) {
			run := l.at("1h").fire()
			for _, at := range []string{"1h", "1h2m", "1h5m"} {
				l.at(at).begin(run)
				l.report(&wire.JobRun{Id: run, State: wire.JobRunState_JOB_RUN_STATE_QUEUED, Detail: "no image"})
			}
			l.at("1h6m").expect(": no image")
		}},
		"each run is replaced before it starts": {replace, func(l *timeline) {
			run := l.at("1h").fire()
			l.waitFor("no node", false)
			l.at("2h").fire()
			l.cancel(run)
			l.expect("was cancelled, and the next is waiting: no node")
		}},
		"a dependency that fails after a slow start": {"", func(l *timeline) {
			l.at("1h").fire()
			l.waitFor("it is waiting for the function db", true)
			l.at("1h10m").waitFor("it is waiting for the function db", false)
			l.at("1h15m").expect("")
			l.at("1h16m").expect("function db")
		}},
		"a retry that never starts": {forbid, func(l *timeline) {
			run := l.start(l.at("1h").fire())
			l.at("1h30m").awaitRetry(run, 1, 10*time.Second, "secret not found")
			l.at("1h35m10s").expect("")
			l.at("1h35m11s").expect("5m: a retry is waiting: secret not found")
			l.at("3h").expect(": secret not found")
			l.started(run)
			l.at("3h1s").expect("")
		}},
		"behind a run by hand whose retry never starts": {"", func(l *timeline) {
			l.awaitRetry(l.start(l.submit()), 1, 0, "no node")
			l.at("6m").expect("note: a retry is waiting: no node")
			l.at("1h").fire()
			l.at("1h5m1s").expect("5m: a retry is waiting: no node note: a retry is waiting: no node")
		}},
		"a retry that outlasts leaders and scalers": {"", func(l *timeline) {
			run := l.start(l.at("1h").fire())
			l.awaitRetry(run, 1, 10*time.Second, "no node")
			l.at("1h2m").elect()
			l.at("1h4m").awaitRetry(run, 1, 10*time.Second, "no node") // a new scaler counts from zero
			l.at("1h5m11s").expect(": no node")
		}},
		"leaders that change often": {"", func(l *timeline) {
			l.begin(l.at("1h").fire())
			l.waitFor("no node", false)
			l.at("1h2m").elect()
			l.at("1h4m").elect()
			l.at("1h5m1s").expect(": no node")
			l.elect()
			l.at("1h5m2s").expect(": no node")
		}},
		"no scaler, and a new leader": {"", func(l *timeline) {
			l.at("1h4m").elect()
			l.at("1h5m1s").expect("no scaler has created the run")
		}},
		"a run by hand is only a note": {"", func(l *timeline) {
			l.begin(l.submit())
			l.waitFor("no node", false)
			l.at("5m").expect("")
			l.at("6m").expect("note: no node")
		}},
	})
}

func TestHungRunIsReported(t *testing.T) {
	playAll(t, map[string]timelineCase{
		"Allow": {"", func(l *timeline) {
			hung := l.start(l.at("1h").fire())
			next := l.at("2h").fire()
			l.at("3h").fire()
			l.at("3h5m").expect("")
			l.at("3h5m1s").expect("5m: run 01000000-0000-0000-0000-000000000000 has been running for 2h5m" + noDeadline)
			l.end(hung, "")
			l.start(next)
			l.expect("")
		}},
		"Forbid": {forbid, func(l *timeline) {
			hung := l.start(l.at("1h").fire())
			l.at("3h5m").expect("")
			l.at("3h5m1s").expect("running for 2h5m" + noDeadline)
			l.elect()
			l.expect(noDeadline)
			l.end(hung, "")
			l.expect("")
		}},
		"Forbid, with times that are skipped": {forbid + withDeadline, func(l *timeline) {
			hung := l.start(l.at("1h").fire())
			l.at("3h5m").expect("")
			l.at("3h30m").expect("running for 2h30m" + noDeadline)
			l.end(hung, "exit status 1")
			l.expect("failed: exit status 1")
		}},
		"Forbid, behind a run by hand": {forbid, func(l *timeline) {
			l.start(l.submit())
			l.at("1h").fire()
			l.at("2h5m").expect("")
			l.at("2h5m1s").expect("running for 2h5m" + noDeadline)
		}},
		"Forbid, while other runs end": {forbid, func(l *timeline) {
			l.configure(`,"NumberParallelJob":2`, forbid)
			l.start(l.at("1h").fire())
			for _, at := range []string{"3h4m", "4h4m", "5h4m", "6h4m", "7h4m", "8h4m"} {
				l.at(at).expect("")
				l.end(l.start(l.submit()), "")
			}
			l.at("8h5m1s").expect("running for 7h5m" + noDeadline)
		}},
		"Replace": {replace, func(l *timeline) {
			hung := l.start(l.at("1h").fire())
			l.at("2h").fire()
			l.cancel(hung) // the platform does not stop it
			l.at("3h5m").expect("")
			l.at("3h5m1s").expect("running for 2h5m" + noDeadline)
		}},
		"Replace, behind a run by hand": {replace, func(l *timeline) {
			l.start(l.submit())
			replaced := l.at("1h").fire()
			l.at("2h").expect("")
			l.fire()
			l.cancel(replaced)
			l.expect("running for 2h" + noDeadline)
		}},
		"a daily schedule, after six hours": {daily, func(l *timeline) {
			l.start(l.submit())
			l.at("1h").fire()
			l.at("7h5m").expect("")
			l.at("7h5m1s").expect("running for 7h5m" + noDeadline)
		}},
		"a deadline that does not stop the run": {forbid, func(l *timeline) {
			l.start(l.at("1h").fire())
			l.at("4h").configure(","+fourHours, forbid)
			l.at("5h5m").expect("")
			l.at("5h5m1s").expect("running for 4h5m, and was not stopped by ActiveDeadlineSeconds")
		}},
		"it does not hide another cause": {"", func(l *timeline) {
			l.configure(`,"NumberParallelJob":2`, "")
			l.start(l.submit())
			l.begin(l.at("1h").fire())
			l.waitFor("secret not found", false)
			l.at("2h5m1s").expect("5m: secret not found")
		}},
	})
}

func TestDueTimeFarAheadOfTheLeaderIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTimeline(t, "")
		for ahead, want := range map[time.Duration]wire.Code{
			3 * time.Hour:             wire.Code_CODE_UNSPECIFIED, // no refusal
			3*time.Hour + time.Minute: wire.Code_CODE_UNAVAILABLE,
			8 * 24 * time.Hour:        wire.Code_CODE_UNAVAILABLE,
		} {
			fire := &wire.JobFire{Schedule: scheduleID, InstantUnixMs: time.Now().Add(ahead).UnixMilli(), Run: l.newRun()}
			refusal, err := l.service.Admit(t.Context(), &wire.JobChange{Change: &wire.JobChange_Fire{Fire: fire}})
			if err != nil || refusal.GetCode() != want {
				t.Errorf("Admit(a time %v ahead) = %v, %v; want %v", ahead, refusal, err, want)
			}
		}
	})
}
