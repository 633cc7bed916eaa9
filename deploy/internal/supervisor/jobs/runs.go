// Package jobs runs the jobs of a local stack: each run is a process that is started when it is asked for, tried again when it fails, and
// remembered until it is dropped.
package jobs

import (
	"cmp"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/notice"
	process "github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/ledger"
	"github.com/slimfaas/slimfaas/shared/ledger/backoff"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Options of Runs. All are required but Changes and Hurry.
type Options struct {
	Namespace string
	Host      *process.Host
	Ends      string   // the folder of what is known of runs that have ended
	Environ   []string // what runs inherit
	URL       string   // of the entry, given to runs as SLIMFAAS_URL
	Changes   bool     // jobs come and go: a run of one that is not here waits for it
	Hurry     <-chan struct{}
	Log       *slog.Logger
}

// Runs is all jobs of one stack and what runs of them. It implements localapi.Runs.
type Runs struct {
	o      Options
	ledger *ledger.Runs // has the state of each run; written only under mu
	ends   ledger.EndsFolder
	work   sync.WaitGroup // a goroutine for each run

	mu       sync.Mutex // guards what follows; never held while waiting
	jobs     map[string]manifest.Job
	runs     map[string]*run
	stopping bool
}

// run is one run and its attempts.
type run struct {
	name  string
	job   string
	asked job.Run // as it was asked for
	what  job.Run // complete, once it has begun
	stop  chan struct{}
	away  away // guarded by Runs.mu
	// dropped: it is forgotten as soon as its process has ended. Guarded by Runs.mu.
	dropped bool
}

// New knows the jobs of a manifest, with nothing running, and how the runs of an earlier program ended.
func New(o Options, jobs []manifest.Job) *Runs {
	r := &Runs{o: o, ends: ledger.EndsFolder(o.Ends), jobs: map[string]manifest.Job{}, runs: map[string]*run{}}
	var published []wire.LocalJob
	for _, j := range jobs {
		r.jobs[j.Name] = j
		published = append(published, r.describe(j))
	}
	r.ledger = ledger.NewRuns(o.Log, published...)
	r.recall()
	return r
}

// StartRun implements localapi.Runs.
func (r *Runs) StartRun(request wire.LocalRunStart) (wire.LocalRun, error) {
	var what job.Run
	if err := json.Unmarshal(request.Run, &what); err != nil {
		return wire.LocalRun{}, fmt.Errorf("starting %s: %w: %w", request.Name, localapi.ErrInvalid, err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopping {
		return wire.LocalRun{}, fmt.Errorf("starting %s: %w", request.Name, localapi.ErrStopping)
	}
	if err := r.ledger.AdmitStart(request.Name, request.Epoch); err != nil {
		return wire.LocalRun{}, err
	}
	j, known := r.jobs[request.Job]
	switch {
	case !known && !r.o.Changes:
		return wire.LocalRun{}, fmt.Errorf("starting %s: job %q: %w", request.Name, request.Job, localapi.ErrUnknown)
	case request.Name == "" || strings.Trim(request.Name, "abcdefghijklmnopqrstuvwxyz0123456789-") != "":
		return wire.LocalRun{}, fmt.Errorf("starting a run: %w: its name is %q", localapi.ErrInvalid, request.Name)
	case r.runs[request.Name] != nil:
		return r.ledger.Run(request.Name), nil
	}
	for _, variable := range j.Configuration.Fill(what).Environments {
		if variable.SecretRef != nil || variable.ConfigMapRef != nil || variable.FieldRef != nil || variable.ResourceFieldRef != nil {
			return wire.LocalRun{}, fmt.Errorf("starting %s: %w: the variable %s refers to an object of Kubernetes", request.Name, localapi.ErrInvalid, variable.Name)
		}
	}
	begun := &run{name: request.Name, job: request.Job, asked: what, stop: make(chan struct{})}
	r.runs[request.Name] = begun
	r.begin(begun, wire.LocalRun{Name: request.Name, ID: request.ID, Job: request.Job})
	return r.ledger.Run(request.Name), nil
}

// begin carries a run out, or lets the run wait for the job. The run is published as pending. The lock is held.
func (r *Runs) begin(begun *run, state wire.LocalRun) {
	j, known := r.jobs[begun.job]
	begun.away, state.State, state.Detail = here, wire.LocalRunPending, ""
	if known {
		begun.what = j.Configuration.Fill(begun.asked)
		r.work.Go(func() { r.carryOut(j, begun) })
	} else {
		begun.away, state.Detail = jobAway, "its job is not here: it waits for `slimfaas up` in the folder of the job"
	}
	r.ledger.Publish(state)
}

// DropRun implements localapi.Runs.
func (r *Runs) DropRun(name string, epoch uint64) error {
	forgotten, err := r.drop(name, epoch)
	if forgotten {
		r.clean(name)
	}
	return err
}

func (r *Runs) drop(name string, epoch uint64) (forgotten bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.ledger.AdmitDrop(name, epoch); err != nil {
		return false, err
	}
	dropped := r.runs[name]
	switch {
	case dropped == nil || dropped.dropped:
	case r.ledger.Run(name).Ended() || dropped.away == jobAway:
		r.forget(name)
		return true, nil
	default:
		dropped.dropped = true
		if !isClosed(dropped.stop) {
			close(dropped.stop)
		}
	}
	return false, nil
}

// carryOut starts the process of a run, and again after a failure as often as the run says. All attempts together have
// the run's time.
func (r *Runs) carryOut(j manifest.Job, begun *run) {
	late := make(chan struct{})
	if most := j.Configuration.Deadline(begun.what); most > 0 {
		timer := time.AfterFunc(most, func() { close(late) })
		defer timer.Stop()
	}
	for attempt := 1; ; attempt++ {
		code, detail, output, stopped := r.attempt(j, begun, attempt, late)
		tooLong := isClosed(late) && (stopped || code != 0)
		over := tooLong && !isClosed(begun.stop) || !stopped && (code == 0 || attempt > begun.what.BackoffLimit)
		if !over && isClosed(begun.stop) && r.putBack(begun) {
			return
		}
		if over || isClosed(begun.stop) {
			r.finish(begun, over, tooLong, code, detail, output)
			return
		}
		wait := backoff.Pause(attempt)
		r.change(begun, func(published *wire.LocalRun) {
			published.State, published.ExitCode, published.Detail = wire.LocalRunRetrying, code,
				fmt.Sprintf("%s; attempt %d, again in %v", detail, attempt, wait)
		})
		timer := time.NewTimer(wait)
		select {
		case <-timer.C:
		case <-begun.stop:
			timer.Stop()
		case <-late:
			timer.Stop()
			r.finish(begun, true, true, code, detail, output)
			return
		}
	}
}

// finish tells the end of a run by that of its last attempt.
func (r *Runs) finish(begun *run, over, tooLong bool, code int, detail, output string) {
	r.end(begun, over, func(published *wire.LocalRun) {
		published.State = wire.LocalRunSucceeded
		if tooLong {
			detail = strings.TrimSuffix(job.PastDeadline+"; "+detail, "; ")
		}
		if code != 0 || tooLong {
			published.State = wire.LocalRunFailed
		}
		published.ExitCode, published.Detail, published.Output = code, detail, output
	})
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// defaultGrace is the time between SIGTERM and SIGKILL for a job without shutdown.timeoutSeconds.
const defaultGrace = 10 * time.Second

// attempt runs one process to its end. stopped: it did not end by itself.
func (r *Runs) attempt(
	j manifest.Job, begun *run, attempt int, late <-chan struct{},
) (code int, detail, output string, stopped bool) {
	if isClosed(begun.stop) {
		return 128, "it was stopped before it began again", "", true
	}
	r.change(begun, func(published *wire.LocalRun) {
		published.State, published.Attempts, published.Detail = wire.LocalRunRunning, attempt, ""
		if published.StartedUnixMs == 0 {
			published.StartedUnixMs = time.Now().UnixMilli()
		}
	})
	process, err := r.o.Host.Start(process.Spec{
		Name: begun.name, Argv: slices.Concat(j.Command, begun.what.Args), Dir: j.Dir,
		Env: r.environment(j, begun), TailBytes: wire.LocalRunOutput, Owner: notice.Job(j.Name), Grace: cmp.Or(j.ShutdownTimeout, defaultGrace),
	})
	if err != nil {
		return 127, err.Error(), "", false
	}
	select {
	case <-process.Done():
	case <-begun.stop:
		stopped = true
	case <-late:
		stopped = true
	}
	stopped = stopped && !isClosed(process.Done())
	if stopped {
		process.Stop(r.o.Hurry)
	}
	output = strings.ToValidUTF8(string(process.Tail()), "\uFFFD")
	if !process.Failed() {
		return 0, "", output, stopped
	}
	return process.ExitCode(), process.ExitDescription(), output, stopped
}

func (r *Runs) environment(j manifest.Job, begun *run) []string {
	all := map[string]string{"PYTHONUNBUFFERED": "1"} // as for functions: what a run prints is read while it runs
	inherits := r.o.Environ
	if j.Inherits != nil {
		inherits = j.Inherits
	}
	for _, line := range inherits {
		if name, value, ok := strings.Cut(line, "="); ok {
			all[name] = value
		}
	}
	all["SLIMFAAS_URL"] = r.o.URL
	own, warnings := j.LoadEnvironment(slices.Concat(inherits, []string{"SLIMFAAS_URL=" + r.o.URL}))
	r.o.Host.NotifyChanged(notice.Job(j.Name), warnings)
	maps.Copy(all, own)
	for _, variable := range begun.asked.Environments {
		all[variable.Name] = variable.Value
	}
	all["SLIMFAAS_JOB_NAME"], all["SLIMFAAS_JOB_RUN_NAME"] = j.Name, begun.name
	lines := make([]string, 0, len(all))
	for _, name := range slices.Sorted(maps.Keys(all)) {
		lines = append(lines, name+"="+all[name])
	}
	return lines
}

// change alters what is told of a run, and tells it. A run that was dropped is forgotten at its end.
func (r *Runs) change(changed *run, alter func(*wire.LocalRun)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	state := r.ledger.Run(changed.name)
	alter(&state)
	r.ledger.Publish(state)
	if changed.dropped && state.Ended() {
		r.forget(changed.name)
	}
}

// forget deletes a run that has ended. The lock is held.
func (r *Runs) forget(name string) {
	delete(r.runs, name)
	r.ledger.Delete(name)
}

// Stop ends every run and waits until all have ended. Nothing starts any more.
func (r *Runs) Stop() {
	r.mu.Lock()
	r.stopping = true
	for _, one := range r.runs {
		if !isClosed(one.stop) {
			close(one.stop)
		}
	}
	r.mu.Unlock()
	r.work.Wait()
}
