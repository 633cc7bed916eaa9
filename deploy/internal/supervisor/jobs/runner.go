// Package jobs runs the jobs of a local stack. A run is one execution of a job: a process that starts on
// request and is retried if it fails. A finished run is remembered until the scaler drops it.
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
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/ledger"
	"github.com/slimfaas/slimfaas/shared/ledger/backoff"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Options configure a Runner. All fields except DynamicJobs and SkipGrace are required.
type Options struct {
	Namespace   string
	Host        *process.Host
	ResultsDir  string   // where the results of finished runs are stored
	Environ     []string // the environment that runs inherit
	URL         string   // the stack's public URL, passed to runs as SLIMFAAS_URL
	DynamicJobs bool     // jobs may be added later, so a run of an unknown job waits instead of failing
	SkipGrace   <-chan struct{}
	Log         *slog.Logger
}

// Runner holds the jobs of one stack and executes their runs. It implements localapi.Runs.
type Runner struct {
	opts    Options
	ledger  *ledger.Runs // has the state of each run; written only under mu
	results ledger.ResultDir
	work    sync.WaitGroup // a goroutine for each run

	mu       sync.Mutex // guards the fields below; never held while waiting
	jobs     map[string]manifest.Job
	runs     map[string]*run
	stopping bool
}

// run is one run and its attempts.
type run struct {
	name      string
	job       string
	requested job.Run
	effective job.Run // requested plus the job's defaults; set when the run starts
	stop      chan struct{}
	presence  jobPresence // guarded by Runner.mu
	// dropped means that the run is deleted as soon as its process has exited. It is guarded by Runner.mu.
	dropped bool
}

// New returns a Runner for the jobs, with the stored results of earlier runs loaded.
func New(o Options, jobs []manifest.Job) *Runner {
	r := &Runner{
		opts: o, results: ledger.ResultDir(o.ResultsDir), jobs: map[string]manifest.Job{}, runs: map[string]*run{},
	}
	var published []wire.LocalJob
	for _, j := range jobs {
		r.jobs[j.Name] = j
		published = append(published, r.describeJob(j))
	}
	r.ledger = ledger.NewRuns(o.Log, published...)
	r.loadResults()
	return r
}

// StartRun implements localapi.Runs.
func (r *Runner) StartRun(request wire.LocalRunStart) (wire.LocalRun, error) {
	var requested job.Run
	if err := json.Unmarshal(request.Run, &requested); err != nil {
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
	case !known && !r.opts.DynamicJobs:
		return wire.LocalRun{}, fmt.Errorf("starting %s: job %q: %w", request.Name, request.Job, localapi.ErrUnknown)
	case request.Name == "" || strings.Trim(request.Name, "abcdefghijklmnopqrstuvwxyz0123456789-") != "":
		return wire.LocalRun{}, fmt.Errorf("starting a run: %w: its name is %q", localapi.ErrInvalid, request.Name)
	case r.runs[request.Name] != nil:
		return r.ledger.Run(request.Name), nil
	}
	for _, variable := range j.Configuration.Fill(requested).Environments {
		if variable.SecretRef != nil || variable.ConfigMapRef != nil || variable.FieldRef != nil ||
			variable.ResourceFieldRef != nil {
			return wire.LocalRun{}, fmt.Errorf("starting %s: %w: the variable %s refers to an object of Kubernetes",
				request.Name, localapi.ErrInvalid, variable.Name)
		}
	}
	rn := &run{name: request.Name, job: request.Job, requested: requested, stop: make(chan struct{})}
	r.runs[request.Name] = rn
	r.startOrWait(rn, wire.LocalRun{Name: request.Name, ID: request.ID, Job: request.Job})
	return r.ledger.Run(request.Name), nil
}

// startOrWait publishes a run as pending, and starts it if its job is present. r.mu must be held.
func (r *Runner) startOrWait(rn *run, state wire.LocalRun) {
	j, known := r.jobs[rn.job]
	rn.presence, state.State, state.Detail = jobPresent, wire.LocalRunPending, ""
	if known {
		rn.effective = j.Configuration.Fill(rn.requested)
		r.work.Go(func() { r.runWithRetries(j, rn) })
	} else {
		rn.presence, state.Detail = jobAbsent, "its job is not here: it waits for `slimfaas up` in the folder of the job"
	}
	r.ledger.Publish(state)
}

// DropRun implements localapi.Runs.
func (r *Runner) DropRun(name string, epoch uint64) error {
	deleted, err := r.dropRun(name, epoch)
	if deleted {
		r.removeRunFiles(name)
	}
	return err
}

func (r *Runner) dropRun(name string, epoch uint64) (deleted bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.ledger.AdmitDrop(name, epoch); err != nil {
		return false, err
	}
	rn := r.runs[name]
	switch {
	case rn == nil || rn.dropped:
	case r.ledger.Run(name).Ended() || rn.presence == jobAbsent:
		r.deleteRun(name)
		return true, nil
	default:
		rn.dropped = true
		if !isClosed(rn.stop) {
			close(rn.stop)
		}
	}
	return false, nil
}

// runWithRetries executes a run, and retries it up to its BackoffLimit. The run's deadline covers all
// attempts together.
func (r *Runner) runWithRetries(j manifest.Job, rn *run) {
	expired := make(chan struct{})
	if deadline := j.Configuration.Deadline(rn.effective); deadline > 0 {
		timer := time.AfterFunc(deadline, func() { close(expired) })
		defer timer.Stop()
	}
	for attempt := 1; ; attempt++ {
		code, detail, output, stopped := r.runAttempt(j, rn, attempt, expired)
		timedOut := isClosed(expired) && (stopped || code != 0)
		final := timedOut && !isClosed(rn.stop) || !stopped && (code == 0 || attempt > rn.effective.BackoffLimit)
		if !final && isClosed(rn.stop) && r.suspendIfJobRemoved(rn) {
			return
		}
		if final || isClosed(rn.stop) {
			r.finishRun(rn, final, timedOut, code, detail, output)
			return
		}
		wait := backoff.Delay(attempt)
		r.updateRun(rn, func(published *wire.LocalRun) {
			published.State, published.ExitCode, published.Detail = wire.LocalRunRetrying, code,
				fmt.Sprintf("%s; attempt %d, again in %v", detail, attempt, wait)
		})
		timer := time.NewTimer(wait)
		select {
		case <-timer.C:
		case <-rn.stop:
			timer.Stop()
		case <-expired:
			timer.Stop()
			r.finishRun(rn, true, true, code, detail, output)
			return
		}
	}
}

// finishRun publishes the result of the last attempt as the result of the run.
func (r *Runner) finishRun(rn *run, final, timedOut bool, code int, detail, output string) {
	r.publishResult(rn, final, func(published *wire.LocalRun) {
		published.State = wire.LocalRunSucceeded
		if timedOut {
			detail = strings.TrimSuffix(job.PastDeadline+"; "+detail, "; ")
		}
		if code != 0 || timedOut {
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

// runAttempt runs one process until it exits. stopped reports that it was stopped rather than exiting by
// itself.
func (r *Runner) runAttempt(
	j manifest.Job, rn *run, attempt int, expired <-chan struct{},
) (code int, detail, output string, stopped bool) {
	if isClosed(rn.stop) {
		return 128, "it was stopped before it began again", "", true
	}
	r.updateRun(rn, func(published *wire.LocalRun) {
		published.State, published.Attempts, published.Detail = wire.LocalRunRunning, attempt, ""
		if published.StartedUnixMs == 0 {
			published.StartedUnixMs = time.Now().UnixMilli()
		}
	})
	process, err := r.opts.Host.Start(process.Spec{
		Name: rn.name, Argv: slices.Concat(j.Command, rn.effective.Args), Dir: j.Dir,
		Env: r.buildEnv(j, rn), TailBytes: wire.LocalRunOutput, Owner: notice.Job(j.Name),
		Grace: cmp.Or(j.ShutdownTimeout, defaultGrace),
	})
	if err != nil {
		return 127, err.Error(), "", false
	}
	select {
	case <-process.Done():
	case <-rn.stop:
		stopped = true
	case <-expired:
		stopped = true
	}
	stopped = stopped && !isClosed(process.Done())
	if stopped {
		process.Stop(r.opts.SkipGrace)
	}
	output = strings.ToValidUTF8(string(process.Tail()), "\uFFFD")
	if !process.Failed() {
		return 0, "", output, stopped
	}
	return process.ExitCode(), process.ExitDescription(), output, stopped
}

func (r *Runner) buildEnv(j manifest.Job, rn *run) []string {
	all := map[string]string{"PYTHONUNBUFFERED": "1"} // as for functions, so that the output can be followed
	inherits := r.opts.Environ
	if j.Inherits != nil {
		inherits = j.Inherits
	}
	for _, line := range inherits {
		if name, value, ok := strings.Cut(line, "="); ok {
			all[name] = value
		}
	}
	all["SLIMFAAS_URL"] = r.opts.URL
	own, warnings := j.LoadEnvironment(slices.Concat(inherits, []string{"SLIMFAAS_URL=" + r.opts.URL}))
	r.opts.Host.NotifyChanged(notice.Job(j.Name), warnings)
	maps.Copy(all, own)
	for _, variable := range rn.requested.Environments {
		all[variable.Name] = variable.Value
	}
	all["SLIMFAAS_JOB_NAME"], all["SLIMFAAS_JOB_RUN_NAME"] = j.Name, rn.name
	lines := make([]string, 0, len(all))
	for _, name := range slices.Sorted(maps.Keys(all)) {
		lines = append(lines, name+"="+all[name])
	}
	return lines
}

// updateRun changes and publishes the state of a run. A dropped run is deleted once it has ended.
func (r *Runner) updateRun(rn *run, update func(*wire.LocalRun)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	state := r.ledger.Run(rn.name)
	update(&state)
	r.ledger.Publish(state)
	if rn.dropped && state.Ended() {
		r.deleteRun(rn.name)
	}
}

// deleteRun removes a run and publishes its deletion. r.mu must be held.
func (r *Runner) deleteRun(name string) {
	delete(r.runs, name)
	r.ledger.Delete(name)
}

// Stop stops all runs and waits for them. No run starts afterwards.
func (r *Runner) Stop() {
	r.mu.Lock()
	r.stopping = true
	for _, rn := range r.runs {
		if !isClosed(rn.stop) {
			close(rn.stop)
		}
	}
	r.mu.Unlock()
	r.work.Wait()
}
