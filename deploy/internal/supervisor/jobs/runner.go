// Package jobs runs the jobs of a local stack, that is, of a SlimFaas that runs as processes on one machine.
//
// A run is one execution of a job: a process that starts on request and is retried if it fails. The requests
// come from the scaler, SlimFaas' controller. A finished run is remembered until the scaler drops (deletes)
// it.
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
	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/scaler/agent/agentstate"
	"github.com/slimfaas/slimfaas/scaler/agent/crashloop"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Options configure a Runner. All fields except AllowUnknownJobs and ForceStopCh are required.
type Options struct {
	Namespace        string
	ProcessManager   *process.Manager
	ResultsDir       string   // where the results of finished runs are stored
	Environ          []string // the environment that runs inherit
	URL              string   // the stack's public URL, passed to runs as SLIMFAAS_URL
	AllowUnknownJobs bool     // jobs may be added later, so a run of an unknown job waits instead of failing
	// ForceStopCh is closed to kill all stopping processes without waiting for their grace period.
	ForceStopCh <-chan struct{}
	Log         *slog.Logger
}

// Runner holds the jobs of one stack and executes their runs. It implements agentapi.Runs.
type Runner struct {
	opts          Options
	runStates     *agentstate.Runs // the state of each run, as published to scalers; written only under mu
	resultStore   agentstate.ResultDir
	runGoroutines sync.WaitGroup // one goroutine for each active run

	startDeadlineTimer func(time.Duration, func()) *time.Timer // time.AfterFunc, except in tests

	mu       sync.Mutex // guards the fields below; never held while waiting
	jobs     map[string]manifest.Job
	runs     map[string]*run
	heldJobs map[string]bool // see Hold
	stopping bool
}

// run is one execution of a job, including its retries.
type run struct {
	name            string
	jobName         string
	requestedConfig job.Run       // as sent by the scaler
	effectiveConfig job.Run       // requestedConfig plus the job's defaults; set when the run starts
	stopCh          chan struct{} // closed to stop the run
	jobPresence     jobPresence   // whether the run's job is currently part of the stack; guarded by Runner.mu
	// deleteAfterExit is set if the scaler dropped the run while its process was running. It is guarded by
	// Runner.mu.
	deleteAfterExit bool
}

// New returns a Runner for the jobs, with the stored results of earlier runs loaded.
func New(o Options, jobs []manifest.Job) *Runner {
	r := &Runner{
		opts:               o,
		resultStore:        agentstate.ResultDir(o.ResultsDir),
		jobs:               map[string]manifest.Job{},
		runs:               map[string]*run{},
		heldJobs:           map[string]bool{},
		startDeadlineTimer: time.AfterFunc,
	}
	var published []wire.LocalJob
	for _, j := range jobs {
		r.jobs[j.Name] = j
		published = append(published, r.describeJob(j))
	}
	r.runStates = agentstate.NewRuns(o.Log, published...)
	r.loadResults()
	return r
}

// StartRun implements agentapi.Runs. It starts a run and returns its state. If a run of that name exists, it
// only returns the state. For an unknown job it returns ErrUnknownFunction, the API's "not found" error,
// unless Options.AllowUnknownJobs is set.
func (r *Runner) StartRun(request wire.LocalRunStart) (wire.LocalRun, error) {
	var requested job.Run
	if err := json.Unmarshal(request.Run, &requested); err != nil {
		return wire.LocalRun{}, fmt.Errorf("starting %s: %w: %w", request.Name, agentapi.ErrInvalid, err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopping {
		return wire.LocalRun{}, fmt.Errorf("starting %s: %w", request.Name, agentapi.ErrStopping)
	}
	// AdmitStart rejects a scaler that is no longer the leader: its epoch (leadership term) is lower than one
	// seen before.
	if err := r.runStates.AdmitStart(request.Name, request.Epoch); err != nil {
		return wire.LocalRun{}, err
	}
	j, jobExists := r.jobs[request.Job]
	switch {
	case !jobExists && !r.opts.AllowUnknownJobs:
		return wire.LocalRun{}, fmt.Errorf("starting %s: job %q: %w", request.Name, request.Job, agentapi.ErrUnknownFunction)
	case request.Name == "" || strings.Trim(request.Name, "abcdefghijklmnopqrstuvwxyz0123456789-") != "":
		return wire.LocalRun{}, fmt.Errorf("starting a run: %w: its name is %q", agentapi.ErrInvalid, request.Name)
	case r.runs[request.Name] != nil:
		return r.runStates.Run(request.Name), nil
	case r.heldJobs[request.Job]:
		return wire.LocalRun{}, fmt.Errorf("starting %s: %w", request.Name, agentapi.ErrStopping)
	}
	for _, variable := range j.Configuration.ApplyToRun(requested).Environments {
		if variable.SecretRef != nil || variable.ConfigMapRef != nil || variable.FieldRef != nil ||
			variable.ResourceFieldRef != nil {
			return wire.LocalRun{}, fmt.Errorf("starting %s: %w: the variable %s refers to a Kubernetes object",
				request.Name, agentapi.ErrInvalid, variable.Name)
		}
	}
	rn := &run{name: request.Name, jobName: request.Job, requestedConfig: requested, stopCh: make(chan struct{})}
	r.runs[request.Name] = rn
	r.startIfJobPresent(rn, wire.LocalRun{
		Name:     request.Name,
		ID:       request.ID,
		Job:      request.Job,
		Attempts: request.PriorAttempts,
	})
	return r.runStates.Run(request.Name), nil
}

// startIfJobPresent publishes a run as pending. It starts the run if its job is part of the stack; otherwise the
// run waits until Add adds the job. r.mu must be held.
func (r *Runner) startIfJobPresent(rn *run, state wire.LocalRun) {
	j, jobExists := r.jobs[rn.jobName]
	rn.jobPresence = jobPresent
	state.State = wire.LocalRunPending
	state.Detail = ""
	if !jobExists || r.stopping {
		rn.jobPresence = jobAbsent
		state.Detail = "its job is not loaded: run `slimfaas up` in the job's directory"
		r.runStates.Publish(state)
		return
	}
	r.runStates.Publish(state) // first, because a run that is refused at once builds its result on this state
	rn.effectiveConfig = j.Configuration.ApplyToRun(rn.requestedConfig)
	r.runGoroutines.Go(func() { r.runWithRetries(j, rn) })
}

// DropRun implements agentapi.Runs. It stops a run and deletes it. epoch is the scaler's leadership term; a
// request from an earlier leader is rejected.
func (r *Runner) DropRun(name string, epoch uint64) error {
	deleted, err := r.deleteOrRequestStop(name, epoch)
	if deleted {
		r.removeRunFiles(name)
	}
	return err
}

// deleteOrRequestStop deletes a run at once if it has ended or is waiting for its job. Otherwise it asks the
// run to stop, so that it is deleted after its process has exited, and deleted is false.
func (r *Runner) deleteOrRequestStop(name string, epoch uint64) (deleted bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.runStates.AdmitDrop(name, epoch); err != nil {
		return false, err
	}
	rn := r.runs[name]
	switch {
	case rn == nil || rn.deleteAfterExit:
	case r.runStates.Run(name).Ended() || rn.jobPresence == jobAbsent:
		r.deleteRun(name)
		return true, nil
	default:
		rn.deleteAfterExit = true
		if !isClosed(rn.stopCh) {
			close(rn.stopCh)
		}
	}
	return false, nil
}

// runWithRetries executes a run, and retries it up to its BackoffLimit. The run's deadline covers all
// attempts together, and no attempt starts after it.
func (r *Runner) runWithRetries(j manifest.Job, rn *run) {
	if err := checkInput(j, rn.requestedConfig); err != nil {
		r.finishRun(rn, true, false, exitCodeRefused, err.Error(), "")
		return
	}
	deadlineExpired := make(chan struct{})
	startedAt := time.Now()
	deadline := j.Configuration.Deadline(rn.effectiveConfig)
	if deadline > 0 {
		timer := r.startDeadlineTimer(deadline, func() { close(deadlineExpired) })
		defer timer.Stop()
	}
	for attempt := 1; ; attempt++ {
		r.saveAsInterrupted(rn)
		exitCode, detail, output, stopped := r.runAttempt(j, rn, deadlineExpired)
		timedOut := isClosed(deadlineExpired) && (stopped || exitCode != 0)
		// The run has an outcome if it exceeded its deadline, succeeded or used up its retries.
		hasOutcome := (timedOut && !isClosed(rn.stopCh)) ||
			(!stopped && (exitCode == 0 || attempt > rn.effectiveConfig.BackoffLimit))
		if hasOutcome || isClosed(rn.stopCh) {
			r.finishRun(rn, hasOutcome, timedOut, exitCode, detail, output)
			return
		}
		retryDelay := crashloop.Delay(attempt)
		r.updateRun(rn, func(published *wire.LocalRun) {
			published.State, published.ExitCode, published.Detail = wire.LocalRunRetrying, exitCode,
				fmt.Sprintf("%s; attempt %d, retrying in %v", detail, published.Attempts, retryDelay)
		})
		timer := time.NewTimer(retryDelay)
		select {
		case <-timer.C:
			// Timers that are due together fire in any order, so the clock decides.
			timedOut = deadline > 0 && time.Since(startedAt) >= deadline
		case <-rn.stopCh:
		case <-deadlineExpired:
			timedOut = true
		}
		timer.Stop()
		if timedOut || isClosed(rn.stopCh) {
			r.finishRun(rn, timedOut, timedOut, exitCode, detail, output) // exceeding the deadline is an outcome
			return
		}
	}
}

// finishRun publishes the result of the last attempt as the result of the run. hasOutcome is false if the run
// was stopped from outside before it could succeed, use up its retries or exceed its deadline.
func (r *Runner) finishRun(rn *run, hasOutcome, timedOut bool, exitCode int, detail, output string) {
	r.publishResult(rn, func(published *wire.LocalRun) {
		published.State = wire.LocalRunSucceeded
		if timedOut {
			detail = strings.TrimSuffix(job.ReasonDeadlineExceeded+"; "+detail, "; ")
		}
		if exitCode != 0 || timedOut {
			published.State = wire.LocalRunFailed
		}
		published.ExitCode = exitCode
		published.Detail = detail
		published.Output = output
		if !hasOutcome {
			*published = published.AsInterrupted(time.Now().UnixMilli())
		}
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

// defaultGracePeriod is the time between SIGTERM and SIGKILL for a job without shutdown.timeoutSeconds.
const defaultGracePeriod = 10 * time.Second

// runAttempt runs one process until it exits. detail describes a failure, output is the end of what the
// process printed, and stopped reports that it was stopped rather than exiting by itself. If no process ran,
// exitCode is 126 or 127 (it could not start, as in a shell) or 128 (the run was already stopped).
func (r *Runner) runAttempt(
	j manifest.Job, rn *run, deadlineExpired <-chan struct{},
) (exitCode int, detail, output string, stopped bool) {
	if isClosed(rn.stopCh) {
		return 128, "it was stopped before its next attempt", "", true
	}
	r.updateRun(rn, func(published *wire.LocalRun) {
		published.State = wire.LocalRunRunning
		published.Attempts++
		published.Detail = ""
		if published.StartedUnixMs == 0 {
			published.StartedUnixMs = time.Now().UnixMilli()
		}
	})
	r.republishJob(j.Name)
	env, err := r.buildEnv(j, rn)
	if err != nil {
		return exitCodeRefused, err.Error(), "", false
	}
	process, err := r.opts.ProcessManager.Start(process.Spec{
		Name:            rn.name,
		Argv:            slices.Concat(j.Command, rn.effectiveConfig.Args),
		Dir:             j.Dir,
		Env:             env,
		OutputTailBytes: wire.MaxLocalRunOutputBytes,
		Owner:           notice.JobOwner(j.Name),
		GracePeriod:     cmp.Or(j.ShutdownTimeout, defaultGracePeriod),
	})
	if err != nil {
		return 127, err.Error(), "", false
	}
	select {
	case <-process.Done():
	case <-rn.stopCh:
		stopped = true
	case <-deadlineExpired:
		stopped = true
	}
	stopped = stopped && !isClosed(process.Done())
	if stopped {
		process.Stop(r.opts.ForceStopCh)
	}
	output = strings.ToValidUTF8(string(process.WaitOutputTail()), "\uFFFD")
	if !process.Failed() {
		return 0, "", output, stopped
	}
	return process.ExitCode(), process.ExitDescription(), output, stopped
}

// buildEnv returns the environment of a run. In increasing precedence, it consists of the inherited
// variables, the manifest's, the request's, and the names of the job and the run.
func (r *Runner) buildEnv(j manifest.Job, rn *run) ([]string, error) {
	env := map[string]string{"PYTHONUNBUFFERED": "1"} // otherwise Python buffers its output, and the log lags behind
	inheritedEnv := r.opts.Environ
	if j.Inherits != nil {
		inheritedEnv = j.Inherits
	}
	for _, line := range inheritedEnv {
		if name, value, ok := strings.Cut(line, "="); ok {
			env[name] = value
		}
	}
	edgeURL := cmp.Or(j.ProjectURL, r.opts.URL)
	env["SLIMFAAS_URL"] = edgeURL
	manifestEnv, warnings, err := j.LoadEnvironment(slices.Concat(inheritedEnv, []string{"SLIMFAAS_URL=" + edgeURL}))
	if err != nil {
		return nil, err
	}
	r.opts.ProcessManager.ReportNewWarnings(notice.JobOwner(j.Name), warnings)
	maps.Copy(env, manifestEnv)
	for _, variable := range rn.requestedConfig.Environments {
		env[variable.Name] = variable.Value
	}
	env["SLIMFAAS_JOB_NAME"] = j.Name
	env["SLIMFAAS_JOB_RUN_NAME"] = rn.name
	return process.EnvList(env), nil
}

// updateRun changes and publishes the state of a run. A dropped run is deleted once it has ended.
func (r *Runner) updateRun(rn *run, update func(*wire.LocalRun)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	state := r.runStates.Run(rn.name)
	update(&state)
	r.runStates.Publish(state)
	if rn.deleteAfterExit && state.Ended() {
		r.deleteRun(rn.name)
	}
}

// deleteRun removes a run and publishes its deletion. r.mu must be held.
func (r *Runner) deleteRun(name string) {
	delete(r.runs, name)
	r.runStates.Delete(name)
}

// Stop stops all runs and waits for them. No run starts afterwards.
func (r *Runner) Stop() {
	r.mu.Lock()
	r.stopping = true
	for _, rn := range r.runs {
		if !isClosed(rn.stopCh) {
			close(rn.stopCh)
		}
	}
	r.mu.Unlock()
	r.runGoroutines.Wait()
}
