package agentstate

import (
	"log/slog"
	"reflect"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Runs is the versioned record (the ledger) of an agent's jobs and their runs. Scalers watch the record, and ask the
// agent to start and remove runs.
type Runs struct {
	eventLog
	jobs map[string]wire.LocalJob
	runs map[string]wire.LocalRun
}

// NewRuns returns a Runs with the jobs that the agent knows at startup. Event revisions (sequence numbers)
// start at 1 after every restart, which is safe because no request about a run is conditional on a revision.
func NewRuns(log *slog.Logger, jobs ...wire.LocalJob) *Runs {
	r := &Runs{eventLog: newEventLog(log, 0), jobs: map[string]wire.LocalJob{}, runs: map[string]wire.LocalRun{}}
	for _, state := range jobs {
		r.jobs[state.Name] = state
	}
	return r
}

// AdmitStart returns an error if a request to start a run comes from a scaler that is no longer the leader,
// that is, if its epoch (leadership term) is lower than one seen before.
func (r *Runs) AdmitStart(name string, epoch uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.checkAndAdvanceEpoch("starting", name, epoch)
}

// AdmitDrop is like AdmitStart, but for a request to stop and remove a run.
func (r *Runs) AdmitDrop(name string, epoch uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.checkAndAdvanceEpoch("dropping", name, epoch)
}

// PublishJob records the complete configuration of a job, and notifies watchers if it changed.
func (r *Runs) PublishJob(state wire.LocalJob) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if oldState, exists := r.jobs[state.Name]; !exists || !reflect.DeepEqual(state, oldState) {
		r.jobs[state.Name] = state
		r.broadcast(jobEvent(state))
	}
}

// DeleteJob removes a job, but not its runs, and notifies watchers. It does nothing if the job is unknown.
func (r *Runs) DeleteJob(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, exists := r.jobs[name]; exists {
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
	if oldState, exists := r.runs[state.Name]; !exists || state != oldState {
		r.runs[state.Name] = state
		r.broadcast(runEvent(state))
	}
}

// Adopt records a run inherited from an earlier agent process. Unlike Publish it sends no event, so only
// watches that start later see the run.
func (r *Runs) Adopt(state wire.LocalRun) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.runs[state.Name] = state
}

// Delete removes a run and notifies watchers. It does nothing if the run is unknown.
func (r *Runs) Delete(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, exists := r.runs[name]; exists {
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

// FinishedRuns returns the finished runs, sorted by name.
func (r *Runs) FinishedRuns() []wire.LocalRun {
	r.mu.Lock()
	defer r.mu.Unlock()
	return filterFinished(sortedByKey(r.runs))
}

// Watch starts a watch of jobs and runs. Call Unwatch to end it.
func (r *Runs) Watch() *agentapi.Watcher {
	r.mu.Lock()
	defer r.mu.Unlock()
	var initialEvents []wire.LocalEvent
	for _, state := range sortedByKey(r.jobs) {
		initialEvents = append(initialEvents, jobEvent(state))
	}
	for _, state := range sortedByKey(r.runs) {
		initialEvents = append(initialEvents, runEvent(state))
	}
	return r.addWatcher(initialEvents)
}

func jobEvent(state wire.LocalJob) wire.LocalEvent {
	return wire.LocalEvent{Type: wire.LocalEventJob, Name: state.Name, Job: &state}
}

func runEvent(state wire.LocalRun) wire.LocalEvent {
	return wire.LocalEvent{Type: wire.LocalEventRun, Name: state.Name, Run: &state}
}
