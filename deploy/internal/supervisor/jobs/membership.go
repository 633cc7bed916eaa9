package jobs

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Add adds jobs, either all of them or none, and starts the runs (executions of a job) that were waiting for
// them.
func (r *Runner) Add(jobs []manifest.Job) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopping {
		return fmt.Errorf("adding jobs: %w", agentapi.ErrStopping)
	}
	for _, j := range jobs {
		if _, exists := r.jobs[j.Name]; exists {
			return fmt.Errorf("adding %s: %w: it already exists", j.Name, agentapi.ErrConflict)
		}
	}
	for _, j := range jobs {
		r.jobs[j.Name] = j
		r.runStates.PublishJob(r.describeJob(j))
	}
	for _, rn := range r.runs {
		if _, present := r.jobs[rn.jobName]; !present || rn.jobPresence != jobAbsent {
			continue
		}
		if len(rn.requestedConfig.DependsOn) > 0 {
			r.deleteRun(rn.name) // the scaler requests it again once its dependencies are ready
		} else {
			r.startIfJobPresent(rn, r.runStates.Run(rn.name))
		}
	}
	return nil
}

// Jobs returns the jobs, in no particular order.
func (r *Runner) Jobs() []manifest.Job {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Values(r.jobs))
}

// Hold lets no run of the jobs start until they are removed. The scaler keeps requesting such a run, which costs it no
// attempt.
func (r *Runner) Hold(names []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range names {
		r.heldJobs[name] = true
	}
}

// HasActiveRuns reports whether any run of the jobs has not ended.
func (r *Runner) HasActiveRuns(jobNames []string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, rn := range r.runs {
		if slices.Contains(jobNames, rn.jobName) && rn.jobPresence == jobPresent && !r.runStates.Run(name).Ended() {
			return true
		}
	}
	return false
}

// Replace gives an existing job a new definition. Runs that have started finish with the old one.
func (r *Runner) Replace(j manifest.Job) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.jobs[j.Name] = j
	r.runStates.PublishJob(r.describeJob(j))
}

// describeJob returns a job in the form that is published to the scalers.
func (r *Runner) describeJob(j manifest.Job) wire.LocalJob {
	configuration, err := json.Marshal(j.Configuration)
	if err != nil { // cannot happen: the configuration holds only strings and numbers
		r.opts.Log.Error("encoding job configuration failed", "job", j.Name, "err", err)
	}
	problems := j.Problems
	if warning := manifest.UnreadableEnvFileWarning(j.EnvironmentFile); warning != "" {
		problems = append(slices.Clone(problems), warning)
	}
	return wire.LocalJob{Name: j.Name, Namespace: r.opts.Namespace, Configuration: configuration, Problems: problems}
}

// republishJob publishes a job again if it has an env file, which may have become readable or unreadable.
func (r *Runner) republishJob(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if j, exists := r.jobs[name]; exists && j.EnvironmentFile != "" {
		r.runStates.PublishJob(r.describeJob(j))
	}
}

// jobPresence tells whether the job of a run is still among the Runner's jobs.
type jobPresence int

const (
	jobPresent      jobPresence = iota
	jobBeingRemoved             // the job is being removed, and the run's process is being stopped
	jobAbsent                   // the run waits until the job is added again
)

// Remove removes jobs and returns when their processes have exited. Their runs fail as interrupted, and the
// scaler starts those that have a retry when their job is added again.
func (r *Runner) Remove(names []string) {
	r.mu.Lock()
	for _, name := range names {
		delete(r.jobs, name)
		delete(r.heldJobs, name)
		r.runStates.DeleteJob(name)
	}
	r.mu.Unlock()
	r.Interrupt(names)
}

// Interrupt stops the runs of jobs that are held or removed, and returns when their processes have exited.
func (r *Runner) Interrupt(names []string) {
	r.mu.Lock()
	var stoppingRuns []*run
	for _, rn := range r.runs {
		if slices.Contains(names, rn.jobName) && !r.runStates.Run(rn.name).Ended() && rn.jobPresence == jobPresent {
			rn.jobPresence = jobBeingRemoved
			stoppingRuns = append(stoppingRuns, rn)
			if !isClosed(rn.stopCh) {
				close(rn.stopCh)
			}
		}
	}
	r.mu.Unlock()
	for _, rn := range stoppingRuns {
		for r.isStoppingForRemoval(rn) {
			time.Sleep(exitPollInterval) // the wait ends when the process is killed after its grace period, at the latest
		}
	}
}

// exitPollInterval is the pause between checks whether a run's process has exited.
const exitPollInterval = 20 * time.Millisecond

// isStoppingForRemoval reports whether Interrupt still has to wait for the run's process to exit.
func (r *Runner) isStoppingForRemoval(rn *run) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return rn.jobPresence == jobBeingRemoved && r.runs[rn.name] == rn && !r.runStates.Run(rn.name).Ended()
}
