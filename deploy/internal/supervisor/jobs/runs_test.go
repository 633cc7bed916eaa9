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
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	process "github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// One host for all tests: it reaps every child of this program.
var (
	host   *process.Host
	folder string
)

func TestMain(m *testing.M) { os.Exit(testMain(m)) }

func testMain(m *testing.M) int {
	var err error
	if folder, err = os.MkdirTemp("", "runs"); err != nil {
		panic(err)
	}
	defer os.RemoveAll(folder)
	for _, name := range []string{"pids", "logs"} {
		if err := os.Mkdir(filepath.Join(folder, name), 0o700); err != nil {
			panic(err)
		}
	}
	host, err = process.NewHost(process.Options{StateDir: folder, PidDir: filepath.Join(folder, "pids"), LogDir: filepath.Join(folder, "logs"), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		panic(err)
	}
	defer host.Close()
	return m.Run()
}

// start runs a shell script as a job and returns the runs and a function that follows the run until a state.
func start(t *testing.T, name, script string, request job.Request) (*Runs, func(state string) wire.LocalRun) {
	t.Helper()
	configuration, faults := job.Configuration{Visibility: job.Public, Environments: []job.Variable{{Name: "COLOUR", Value: "red"}}}.Complete()
	if len(faults) > 0 {
		t.Fatal(faults)
	}
	r := New(Options{
		Namespace: "test", Host: host, Ends: t.TempDir(), Environ: os.Environ(), URL: "http://127.0.0.1:1", Log: slog.New(slog.DiscardHandler),
	}, []manifest.Job{{
		Name: "script", Command: []string{"sh", "-c", script, "sh"}, Dir: folder, Configuration: configuration,
		Environment: map[string]string{"COLOUR": "red"},
	}})
	t.Cleanup(r.Stop)
	watch := r.WatchRuns()
	t.Cleanup(func() { r.UnwatchRuns(watch) })
	if _, err := r.StartRun(asked(t, configuration, name, request)); err != nil {
		t.Fatal(err)
	}
	return r, func(state string) wire.LocalRun {
		t.Helper()
		var last wire.LocalRun
		for deadline := time.After(20 * time.Second); ; {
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

func asked(t *testing.T, configuration job.Configuration, name string, request job.Request) wire.LocalRunStart {
	t.Helper()
	what, err := configuration.Run(request, job.Internal)
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(what)
	if err != nil {
		t.Fatal(err)
	}
	return wire.LocalRunStart{Name: name, Job: "script", Epoch: 5, Run: text}
}

func TestARunEndsWithItsOutput(t *testing.T) {
	t.Parallel()
	r, until := start(t, "ends", `echo "$COLOUR $SIZE $SLIMFAAS_JOB_NAME $SLIMFAAS_JOB_RUN_NAME $*"`,
		job.Request{Args: []string{"4 2", "x"}, Environments: []job.Variable{{Name: "SIZE", Value: "big"}}})
	run := until(wire.LocalRunSucceeded)
	if run.Output != "red big script ends 4 2 x\n" || run.Attempts != 1 || run.EndedUnixMs < run.StartedUnixMs || run.StartedUnixMs == 0 {
		t.Errorf("%+v", run)
	}
	if err := r.DropRun("ends", 4); !errors.Is(err, localapi.ErrEpoch) {
		t.Errorf("a deposed leader dropped it: %v", err)
	}
	var log strings.Builder
	if err := r.Output(t.Context(), &log, "ends", 2, true); err != nil || !strings.HasPrefix(log.String(), "red big") {
		t.Errorf("output %q, %v", log.String(), err)
	}
	if err := r.DropRun("ends", 5); err != nil {
		t.Error(err)
	}
	until(wire.LocalEventRunDeleted)
	if err := r.Output(t.Context(), &log, "ends", 2, false); !errors.Is(err, localapi.ErrUnknown) {
		t.Errorf("it is not forgotten: %v", err)
	}
}

func TestPythonPrintsAtOnceUnlessItIsToldOtherwise(t *testing.T) {
	for _, c := range []struct {
		shell   []string
		written []job.Variable
		want    string
	}{
		{nil, nil, "PYTHONUNBUFFERED=1"},
		{[]string{"PYTHONUNBUFFERED="}, nil, "PYTHONUNBUFFERED="},
		{nil, []job.Variable{{Name: "PYTHONUNBUFFERED", Value: "0"}}, "PYTHONUNBUFFERED=0"},
	} {
		r := New(Options{Host: host, Ends: t.TempDir(), Environ: c.shell}, nil)
		got := r.environment(manifest.Job{}, &run{asked: job.Run{Environments: c.written}})
		if !slices.Contains(got, c.want) {
			t.Errorf("shell %q, manifest %v: %q, want %s", c.shell, c.written, got, c.want)
		}
	}
}

func TestAFailedRunIsTriedAgainAsOftenAsItSays(t *testing.T) {
	t.Parallel()
	once := 1
	_, until := start(t, "fails", `echo no >&2; exit 7`, job.Request{BackoffLimit: &once})
	if run := until(wire.LocalRunRetrying); run.Attempts != 1 || run.ExitCode != 7 || run.EndedUnixMs != 0 {
		t.Errorf("%+v", run)
	}
	if run := until(wire.LocalRunFailed); run.Attempts != 2 || run.ExitCode != 7 || run.Output != "no\n" || run.Detail != "exit status 7" {
		t.Errorf("%+v", run)
	}
}

// All attempts together have the time, and what ignores the signal is killed.
func TestARunHasItsTime(t *testing.T) {
	t.Parallel()
	second := 1
	for name, script := range map[string]string{
		"hangs":   `echo begun; exec sleep 600`,
		"is-nice": `trap 'exit 0' TERM; echo begun; sleep 600 & wait`,
		"retries": `echo begun; exit 3`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			often := job.MaxBackoffLimit
			_, until := start(t, name, script, job.Request{ActiveDeadlineSeconds: &second, BackoffLimit: &often})
			run := until(wire.LocalRunFailed)
			took := run.EndedUnixMs - run.StartedUnixMs
			if !strings.HasPrefix(run.Detail, job.PastDeadline) || run.Output != "begun\n" || took < 900 || took > 9_000 {
				t.Errorf("after %d ms it is %+v", took, run)
			}
		})
	}
	_, until := start(t, "in-time", `:`, job.Request{ActiveDeadlineSeconds: &second})
	until(wire.LocalRunSucceeded)
}

func TestAskingAgainFindsTheSameRun(t *testing.T) {
	t.Parallel()
	never := 0
	r, until := start(t, "same", `exec sleep 600`, job.Request{BackoffLimit: &never})
	until(wire.LocalRunRunning)
	configuration := r.jobs["script"].Configuration
	if again, err := r.StartRun(asked(t, configuration, "same", job.Request{})); err != nil || again.State != wire.LocalRunRunning || again.Attempts != 1 {
		t.Errorf("%+v, %v", again, err)
	}
	if err := r.DropRun("same", 5); err != nil {
		t.Error(err)
	}
	if run := until(wire.LocalEventRunDeleted); run.State != wire.LocalRunFailed || run.ExitCode != 128+15 {
		t.Errorf("%+v", run)
	}
	if err := r.DropRun("same", 5); err != nil {
		t.Errorf("dropping what is gone: %v", err)
	}
}

func TestWhatCannotRunIsSaid(t *testing.T) {
	t.Parallel()
	r, until := start(t, "good", `:`, job.Request{})
	until(wire.LocalRunSucceeded)
	request := asked(t, r.jobs["script"].Configuration, "other", job.Request{})
	for name, wrong := range map[string]func(*wire.LocalRunStart){
		"unknown job":       func(s *wire.LocalRunStart) { s.Job = "nobody" },
		"name with a slash": func(s *wire.LocalRunStart) { s.Name = "../x" },
		"epoch below":       func(s *wire.LocalRunStart) { s.Epoch = 4 },
		"a Secret": func(s *wire.LocalRunStart) {
			s.Run = []byte(`{"Environments":[{"Name":"A","SecretRef":{"Name":"s","Key":"k"}}]}`)
		},
		"a run that is no run": func(s *wire.LocalRunStart) { s.Run = []byte(`[]`) },
	} {
		s := request
		wrong(&s)
		if _, err := r.StartRun(s); err == nil {
			t.Errorf("%s was taken", name)
		}
	}
}

// A run that has ended does not begin again with the next program, and one that was interrupted does.
func TestEndsOutliveTheProgram(t *testing.T) {
	t.Parallel()
	r, until := start(t, "over", `if [ "$1" = sleep ]; then exec sleep 600; fi; echo done; exit 3`, job.Request{BackoffLimit: new(int)})
	until(wire.LocalRunFailed)
	if _, err := r.StartRun(asked(t, r.jobs["script"].Configuration, "interrupted", job.Request{Args: []string{"sleep"}})); err != nil {
		t.Fatal(err)
	}
	r.Stop()
	next := New(r.o, nil)
	if over := next.ledger.Run("over"); len(next.runs) != 1 || next.runs["over"] == nil ||
		over.State != wire.LocalRunFailed || over.ExitCode != 3 || over.Output != "done\n" {
		t.Fatalf("known are %+v", next.runs)
	}
	if err := next.DropRun("over", 6); err != nil {
		t.Error(err)
	}
	left, err := filepath.Glob(filepath.Join(r.o.Ends, "*"))
	logs, _ := filepath.Glob(filepath.Join(folder, "logs", "over.log*"))
	if err != nil || len(left)+len(logs) > 0 || len(New(r.o, nil).runs) > 0 {
		t.Errorf("after it was dropped there are %v %v, %v", left, logs, err)
	}
}
