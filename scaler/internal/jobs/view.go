package jobs

import (
	"errors"
	"maps"
	"sync"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/notify"
)

// view holds the orchestrator's jobs and runs. Every scaler keeps one, so that a new leader is up to date at
// once.
type view struct {
	changed notify.Signal

	mu                sync.Mutex // guards what follows
	synced            bool
	jobs              map[string]orchestrator.Job
	runs              map[string]orchestrator.Run
	jobsVersion       uint64 // incremented whenever jobs changes
	unavailableReason string // why the orchestrator cannot run jobs, for users
}

var _ orchestrator.RunSink = (*view)(nil)

func newView() *view {
	return &view{changed: notify.New(), jobs: map[string]orchestrator.Job{}, runs: map[string]orchestrator.Run{}}
}

func (v *view) update(apply func()) {
	v.mu.Lock()
	apply()
	v.mu.Unlock()
	v.changed.Send()
}

// ResetRuns implements orchestrator.RunSink.
func (v *view) ResetRuns(jobs []orchestrator.Job, runs []orchestrator.Run) {
	v.update(func() {
		clear(v.jobs)
		clear(v.runs)
		for _, job := range jobs {
			v.jobs[job.Name] = job
		}
		for _, run := range runs {
			v.runs[run.Name] = run
		}
		v.synced, v.unavailableReason = true, ""
		v.jobsVersion++
	})
}

// Job implements orchestrator.RunSink.
func (v *view) Job(job orchestrator.Job) {
	v.update(func() { v.jobs[job.Name] = job; v.jobsVersion++ })
}

// JobDeleted implements orchestrator.RunSink.
func (v *view) JobDeleted(name string) { v.update(func() { delete(v.jobs, name); v.jobsVersion++ }) }

// Run implements orchestrator.RunSink.
func (v *view) Run(run orchestrator.Run) { v.update(func() { v.runs[run.Name] = run }) }

// RunDeleted implements orchestrator.RunSink.
func (v *view) RunDeleted(name string) { v.update(func() { delete(v.runs, name) }) }

// RunsLost implements orchestrator.RunSink.
func (v *view) RunsLost(err error) {
	v.update(func() {
		v.synced, v.unavailableReason = false, ""
		if cannotRun := (*orchestrator.CannotRun)(nil); errors.As(err, &cannotRun) {
			v.unavailableReason = cannotRun.Remedy
		}
	})
}

// unavailable returns why the orchestrator cannot run jobs, or "" if it can or that is not known yet.
func (v *view) unavailable() string {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.unavailableReason
}

// snapshot returns a copy of the view. If synced is false the copy is stale, and may lack runs that exist.
func (v *view) snapshot() (jobs map[string]orchestrator.Job, runs map[string]orchestrator.Run, jobsVersion uint64, synced bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return maps.Clone(v.jobs), maps.Clone(v.runs), v.jobsVersion, v.synced
}
