package ledger

import (
	"log/slog"
	"reflect"

	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Runs holds the published state of an agent's jobs and runs.
type Runs struct {
	eventLog
	jobs map[string]wire.LocalJob
	runs map[string]wire.LocalRun
}

// NewRuns returns a ledger with the jobs that the agent knows at startup. No request depends on the revision
// of a run, so the first event always has revision 1.
func NewRuns(log *slog.Logger, jobs ...wire.LocalJob) *Runs {
	r := &Runs{eventLog: newEventLog(log, 0), jobs: map[string]wire.LocalJob{}, runs: map[string]wire.LocalRun{}}
	for _, state := range jobs {
		r.jobs[state.Name] = state
	}
	return r
}

// AdmitStart checks the epoch of a request to start a run.
func (r *Runs) AdmitStart(name string, epoch uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.checkEpoch("starting", name, epoch)
}

// AdmitDrop checks the epoch of a request to drop a run.
func (r *Runs) AdmitDrop(name string, epoch uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.checkEpoch("dropping", name, epoch)
}

// PublishJob records the complete configuration of a job, and notifies watchers if it changed.
func (r *Runs) PublishJob(state wire.LocalJob) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if before, known := r.jobs[state.Name]; !known || !reflect.DeepEqual(state, before) {
		r.jobs[state.Name] = state
		r.broadcast(jobEvent(state))
	}
}

// DeleteJob removes a job, but not its runs, and notifies watchers. It does nothing if the job is unknown.
func (r *Runs) DeleteJob(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.jobs[name]; known {
		delete(r.jobs, name)
		r.broadcast(wire.LocalEvent{Type: wire.LocalEventJobDeleted, Name: name})
	}
}

// Jobs returns the published jobs, sorted by name.
func (r *Runs) Jobs() []wire.LocalJob {
	r.mu.Lock()
	defer r.mu.Unlock()
	return sortedByKey(r.jobs)
}

// Publish records the complete state of a run, and notifies watchers if it changed.
func (r *Runs) Publish(state wire.LocalRun) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if before, known := r.runs[state.Name]; !known || state != before {
		r.runs[state.Name] = state
		r.broadcast(runEvent(state))
	}
}

// Adopt records a run inherited from an earlier agent process without sending an event. Only watches that
// start later see the run.
func (r *Runs) Adopt(state wire.LocalRun) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.runs[state.Name] = state
}

// Delete removes a run and notifies watchers. It does nothing if the run is unknown.
func (r *Runs) Delete(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.runs[name]; known {
		delete(r.runs, name)
		r.broadcast(wire.LocalEvent{Type: wire.LocalEventRunDeleted, Name: name})
	}
}

// Run returns the recorded state of a run, or the zero value.
func (r *Runs) Run(name string) wire.LocalRun {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.runs[name]
}

// Ended returns the finished runs, sorted by name.
func (r *Runs) Ended() []wire.LocalRun {
	r.mu.Lock()
	defer r.mu.Unlock()
	return filterFinished(sortedByKey(r.runs))
}

// Watch starts a watch of jobs and runs. Call Unwatch to end it.
func (r *Runs) Watch() *localapi.Watcher {
	r.mu.Lock()
	defer r.mu.Unlock()
	var all []wire.LocalEvent
	for _, state := range sortedByKey(r.jobs) {
		all = append(all, jobEvent(state))
	}
	for _, state := range sortedByKey(r.runs) {
		all = append(all, runEvent(state))
	}
	return r.addWatcher(all)
}

func jobEvent(state wire.LocalJob) wire.LocalEvent {
	return wire.LocalEvent{Type: wire.LocalEventJob, Name: state.Name, Job: &state}
}

func runEvent(state wire.LocalRun) wire.LocalEvent {
	return wire.LocalEvent{Type: wire.LocalEventRun, Name: state.Name, Run: &state}
}
