package jobs

import (
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// All tests share one process manager, because it reaps every child of this program.
var (
	processManager *process.Manager
	testDir        string
)

func TestMain(m *testing.M) { os.Exit(testMain(m)) }

func testMain(m *testing.M) int {
	var err error
	testDir, err = os.MkdirTemp("", "runs")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(testDir)
	for _, name := range []string{"pids", "logs"} {
		if err := os.Mkdir(filepath.Join(testDir, name), 0o700); err != nil {
			panic(err)
		}
	}
	processManager, err = process.NewManager(process.Options{
		StateDir: testDir,
		PidDir:   filepath.Join(testDir, "pids"),
		LogDir:   filepath.Join(testDir, "logs"),
		Log:      slog.New(slog.DiscardHandler),
	})
	if err != nil {
		panic(err)
	}
	defer processManager.Close()
	return m.Run()
}

// startScriptRun starts a run of a shell script, and gives the run the specified name. The returned function takes a
// run state or an event type, and waits until the run reaches that state or such an event arrives. It returns the last
// status of the run that it saw. The configure functions are called before the run starts.
func startScriptRun(
	t *testing.T, name, script string, request job.Request, configure ...func(*Runner),
) (*Runner, func(state string) wire.LocalRun) {
	t.Helper()
	// Complete fills in the defaults and validates the configuration.
	configuration, errs := job.Configuration{
		Visibility:   job.Public,
		Environments: []job.Variable{{Name: "COLOUR", Value: "red"}},
	}.Complete()
	if len(errs) > 0 {
		t.Fatalf("Complete() reported %v, want no errors", errs)
	}
	r := New(Options{
		Namespace:      "test",
		ProcessManager: processManager,
		ResultsDir:     t.TempDir(),
		Environ:        os.Environ(),
		URL:            "http://127.0.0.1:1",
		Log:            slog.New(slog.DiscardHandler),
	}, []manifest.Job{{
		Name: "script", Command: []string{"sh", "-c", script, "sh"}, Dir: testDir, Configuration: configuration,
		Environment: map[string]string{"COLOUR": "red"},
	}})
	for _, apply := range configure {
		apply(r)
	}
	t.Cleanup(r.Stop)
	watch := r.WatchRuns()
	t.Cleanup(func() { r.UnwatchRuns(watch) })
	if _, err := r.StartRun(newStartRequest(t, configuration, name, request)); err != nil {
		t.Fatal(err)
	}
	return r, func(state string) wire.LocalRun {
		t.Helper()
		var last wire.LocalRun
		for deadline := time.After(testkit.Deadline); ; {
			select {
			case line := <-watch.Next:
				var e wire.LocalEvent
				if err := json.Unmarshal(line, &e); err != nil {
					t.Fatal(err)
				}
				if e.Type == state {
					return last
				}
				if e.Run != nil && e.Run.Name == name {
					last = *e.Run
					if last.State == state {
						return last
					}
				}
			case <-deadline:
				t.Fatalf("waiting for %s: the run is %+v", state, last)
			}
		}
	}
}

// newStartRequest returns the request with which a scaler starts a run of the job "script" under the given
// name.
//
// Its epoch is 5. The epoch is the fencing token of the leading scaler: the runner rejects a request whose
// epoch is lower than one it has seen. DropRun takes the epoch as its second argument.
func newStartRequest(
	t *testing.T, configuration job.Configuration, name string, request job.Request,
) wire.LocalRunStart {
	t.Helper()
	runConfig, err := configuration.NewRun(request, job.InternalCaller)
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(runConfig)
	if err != nil {
		t.Fatal(err)
	}
	return wire.LocalRunStart{Name: name, Job: "script", Epoch: 5, Run: text}
}

func TestFinishedRunKeepsOutputUntilDropped(t *testing.T) {
	t.Parallel()
	r, waitForState := startScriptRun(t, "ends", `echo "$COLOUR $SIZE $SLIMFAAS_JOB_NAME $SLIMFAAS_JOB_RUN_NAME $*"`,
		job.Request{Args: []string{"4 2", "x"}, Environments: []job.Variable{{Name: "SIZE", Value: "big"}}})
	run := waitForState(wire.LocalRunSucceeded)
	if want := "red big script ends 4 2 x\n"; run.Output != want {
		t.Errorf("Output = %q, want %q", run.Output, want)
	}
	if run.Attempts != 1 {
		t.Errorf("Attempts = %d, want 1", run.Attempts)
	}
	if run.EndedUnixMs < run.StartedUnixMs || run.StartedUnixMs == 0 {
		t.Errorf("run lasted from %d to %d, want a start time that is not after the end",
			run.StartedUnixMs, run.EndedUnixMs)
	}
	if err := r.DropRun("ends", 4); !errors.Is(err, agentapi.ErrStaleEpoch) {
		t.Errorf("DropRun() by a deposed leader = %v, want %v", err, agentapi.ErrStaleEpoch)
	}
	var log strings.Builder
	// Copy the last 2 lines of the run's log. The true argument follows the log until the run has ended.
	err := r.CopyRunLog(t.Context(), &log, "ends", logquery.Options{TailLines: 2, Follow: true})
	if err != nil || !strings.HasPrefix(log.String(), "red big") {
		t.Errorf("Output() wrote %q, %v, want it to begin with %q", log.String(), err, "red big")
	}
	if err := r.DropRun("ends", 5); err != nil {
		t.Error(err)
	}
	waitForState(wire.LocalEventRunDeleted)
	// ErrUnknownFunction is also the error for an unknown run.
	err = r.CopyRunLog(t.Context(), &log, "ends", logquery.Options{TailLines: 2})
	if !errors.Is(err, agentapi.ErrUnknownFunction) {
		t.Errorf("the dropped run still has output: %v", err)
	}
}

func TestPythonIsUnbufferedByDefault(t *testing.T) {
	for _, c := range []struct {
		shellEnv   []string
		requestEnv []job.Variable
		want       string
	}{
		{nil, nil, "PYTHONUNBUFFERED=1"},
		{[]string{"PYTHONUNBUFFERED="}, nil, "PYTHONUNBUFFERED="},
		{nil, []job.Variable{{Name: "PYTHONUNBUFFERED", Value: "0"}}, "PYTHONUNBUFFERED=0"},
	} {
		r := New(Options{ProcessManager: processManager, ResultsDir: t.TempDir(), Environ: c.shellEnv}, nil)
		got, _ := r.buildEnv(manifest.Job{}, &run{requestedConfig: job.Run{Environments: c.requestEnv}})
		if !slices.Contains(got, c.want) {
			t.Errorf("shell %q, manifest %v: %q, want %s", c.shellEnv, c.requestEnv, got, c.want)
		}
	}
}

func TestFailedRunIsRetriedUpToBackoffLimit(t *testing.T) {
	t.Parallel()
	oneRetry := 1
	_, waitForState := startScriptRun(t, "fails", `echo no >&2; exit 7`, job.Request{BackoffLimit: &oneRetry})
	run := waitForState(wire.LocalRunRetrying)
	if run.Attempts != 1 || run.ExitCode != 7 {
		t.Errorf("retrying run has %d attempts and exit code %d, want 1 and 7", run.Attempts, run.ExitCode)
	}
	if run.EndedUnixMs != 0 {
		t.Errorf("EndedUnixMs of the retrying run = %d, want 0", run.EndedUnixMs)
	}
	run = waitForState(wire.LocalRunFailed)
	if run.Attempts != 2 || run.ExitCode != 7 {
		t.Errorf("failed run has %d attempts and exit code %d, want 2 and 7", run.Attempts, run.ExitCode)
	}
	if want := "no\n"; run.Output != want {
		t.Errorf("Output of the failed run = %q, want %q", run.Output, want)
	}
	if want := "exit status 7"; run.Detail != want {
		t.Errorf("Detail of the failed run = %q, want %q", run.Detail, want)
	}
}

// holdDeadlineTimer keeps the timer of a run's deadline from firing. The timer is sent to timers, so that the test can
// fire it with Reset.
func holdDeadlineTimer(timers chan<- *time.Timer) func(*Runner) {
	return func(r *Runner) {
		r.startDeadlineTimer = func(_ time.Duration, expire func()) *time.Timer {
			timer := time.AfterFunc(time.Hour, expire)
			timers <- timer
			return timer
		}
	}
}

// The run fails with the output of its last attempt, even if its process exits cleanly on SIGTERM.
func TestRunFailsAfterItsDeadline(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		script      string // creates the file $1 when it is ready for the deadline
		timerIsLate bool   // the timer of the retry, which is due after the deadline, fires first
	}{
		"hangs":            {script: `echo begun; : >"$1"; exec sleep 600`},
		"exits-on-sigterm": {script: `trap 'exit 0' TERM; echo begun; (: >"$1"; exec sleep 600) & wait`},
		"retries":          {script: `echo begun; : >"$1"; exit 3`, timerIsLate: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			begunFile := filepath.Join(t.TempDir(), "begun")
			timers := make(chan *time.Timer, 1)
			_, waitForState := startScriptRun(t, name, c.script, job.Request{
				Args:                  []string{begunFile},
				ActiveDeadlineSeconds: new(1),
				BackoffLimit:          new(job.MaxBackoffLimit),
			}, holdDeadlineTimer(timers))
			testkit.Eventually(t, testkit.Deadline, "the script has begun", func() bool { return os.Remove(begunFile) == nil })
			if !c.timerIsLate {
				(<-timers).Reset(0)
			}
			run := waitForState(wire.LocalRunFailed)
			if !strings.HasPrefix(run.Detail, job.ReasonDeadlineExceeded) || run.Output != "begun\n" || run.Attempts != 1 {
				t.Errorf("the run is %+v", run)
			}
			testkit.CheckDuration(t, "the run", time.Duration(run.EndedUnixMs-run.StartedUnixMs)*time.Millisecond, 9*time.Second)
		})
	}
	_, waitForState := startScriptRun(t, "in-time", `:`, job.Request{ActiveDeadlineSeconds: new(3600)})
	waitForState(wire.LocalRunSucceeded)
}

// Attempts are due after 0, 1, 3 and 7 seconds. They fail without a process, which virtual time could not wait for.
func TestDeadlineCoversAllAttempts(t *testing.T) {
	t.Parallel()
	for seconds, wantAttempts := range map[int]int{1: 1, 2: 2, 3: 2, 4: 3, 7: 3, 8: 4} {
		synctest.Test(t, func(t *testing.T) {
			request := job.Request{ActiveDeadlineSeconds: &seconds, BackoffLimit: new(job.MaxBackoffLimit)}
			_, waitForState := startScriptRun(t, "cannot-start", "", request, func(r *Runner) {
				r.jobs["script"].Command[0] = "./nothing-here"
			})
			run := waitForState(wire.LocalRunFailed)
			if !strings.HasPrefix(run.Detail, job.ReasonDeadlineExceeded) || run.Attempts != wantAttempts ||
				run.EndedUnixMs-run.StartedUnixMs != int64(seconds)*1000 {
				t.Errorf("with a deadline of %d s, the run is %+v; want %d attempts", seconds, run, wantAttempts)
			}
		})
	}
}

func TestStartRunIsIdempotent(t *testing.T) {
	t.Parallel()
	noRetries := 0
	r, waitForState := startScriptRun(t, "same", `exec sleep 600`, job.Request{BackoffLimit: &noRetries})
	waitForState(wire.LocalRunRunning)
	configuration := r.jobs["script"].Configuration
	if again, err := r.StartRun(newStartRequest(t, configuration, "same", job.Request{})); err != nil ||
		again.State != wire.LocalRunRunning || again.Attempts != 1 {
		t.Errorf("second StartRun() = %+v, %v, want the first attempt still running", again, err)
	}
	if err := r.DropRun("same", 5); err != nil {
		t.Error(err)
	}
	// A process that is killed by a signal has the exit code 128 plus the signal's number, and SIGTERM is 15.
	if run := waitForState(wire.LocalEventRunDeleted); run.State != wire.LocalRunFailed || run.ExitCode != 128+15 {
		t.Errorf("dropped run = %+v, want state %v and exit code 143", run, wire.LocalRunFailed)
	}
	if err := r.DropRun("same", 5); err != nil {
		t.Errorf("dropping what is gone: %v", err)
	}
}

func TestStartRunRejectsInvalidRequests(t *testing.T) {
	t.Parallel()
	r, waitForState := startScriptRun(t, "good", `:`, job.Request{})
	waitForState(wire.LocalRunSucceeded)
	request := newStartRequest(t, r.jobs["script"].Configuration, "other", job.Request{})
	for name, corrupt := range map[string]func(*wire.LocalRunStart){
		"unknown job":       func(s *wire.LocalRunStart) { s.Job = "nobody" },
		"name with a slash": func(s *wire.LocalRunStart) { s.Name = "../x" },
		"stale epoch":       func(s *wire.LocalRunStart) { s.Epoch = 4 },
		"Kubernetes Secret reference": func(s *wire.LocalRunStart) {
			s.Run = []byte(`{"Environments":[{"Name":"A","SecretRef":{"Name":"s","Key":"k"}}]}`)
		},
		"malformed JSON": func(s *wire.LocalRunStart) { s.Run = []byte(`[]`) },
	} {
		s := request
		corrupt(&s)
		if _, err := r.StartRun(s); err == nil {
			t.Errorf("%s was accepted", name)
		}
	}
}

func TestResultsSurviveRestart(t *testing.T) {
	t.Parallel()
	// The run named "over" finishes before the restart, and "interrupted" does not.
	r, waitForState := startScriptRun(t, "over", `if [ "$1" = sleep ]; then exec sleep 600; fi; echo done; exit 3`,
		job.Request{BackoffLimit: new(int)})
	waitForState(wire.LocalRunFailed)
	if _, err := r.StartRun(newStartRequest(t, r.jobs["script"].Configuration, "interrupted",
		job.Request{Args: []string{"sleep"}})); err != nil {
		t.Fatal(err)
	}
	r.Stop()
	restarted := New(r.opts, nil)
	if finished := restarted.runStates.Run("over"); !restarted.runStates.Run("interrupted").Interrupted ||
		finished.State != wire.LocalRunFailed || finished.ExitCode != 3 || finished.Output != "done\n" {
		t.Fatalf("restored runs: %+v", restarted.runs)
	}
	// The epoch 6 is that of a new leader.
	if err := errors.Join(restarted.DropRun("over", 6), restarted.DropRun("interrupted", 6)); err != nil {
		t.Error(err)
	}
	resultFiles, err := filepath.Glob(filepath.Join(r.opts.ResultsDir, "*"))
	logs, _ := filepath.Glob(filepath.Join(testDir, "logs", "over.log*"))
	if err != nil || len(resultFiles)+len(logs) > 0 || len(New(r.opts, nil).runs) > 0 {
		t.Errorf("after it was dropped there are %v %v, %v", resultFiles, logs, err)
	}
}
