package jobs

import (
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// orchestratorCache holds the jobs and runs that the orchestrator's watch has reported. Every scaler keeps
// one, so that a new leader is up to date at once.
type orchestratorCache struct {
	changed notify.Signal

	mu                sync.Mutex // guards what follows
	isSynced          bool
	jobs              map[string]orchestrator.Job
	runs              map[string]orchestrator.Run
	jobsVersion       uint64 // incremented whenever jobs changes
	unavailableReason string // why the orchestrator cannot run jobs, for users
	// cancelledRuns holds the last state of the runs that are being cancelled, even after their deletion.
	cancelledRuns map[string]orchestrator.Run
}

var _ orchestrator.RunSink = (*orchestratorCache)(nil)

func newOrchestratorCache() *orchestratorCache {
	return &orchestratorCache{
		changed: notify.NewSignal(),
		jobs:    map[string]orchestrator.Job{},
		runs:    map[string]orchestrator.Run{},
	}
}

func (c *orchestratorCache) update(apply func()) {
	c.mu.Lock()
	apply()
	c.mu.Unlock()
	c.changed.Send()
}

// ResetRuns implements orchestrator.RunSink.
func (c *orchestratorCache) ResetRuns(jobs []orchestrator.Job, runs []orchestrator.Run) {
	c.update(func() {
		clear(c.jobs)
		clear(c.runs)
		for _, job := range jobs {
			c.jobs[job.Name] = job
		}
		for _, run := range runs {
			c.runs[run.Name] = run
		}
		c.isSynced = true
		c.unavailableReason = ""
		c.jobsVersion++
	})
}

// JobChanged implements orchestrator.RunSink.
func (c *orchestratorCache) JobChanged(job orchestrator.Job) {
	c.update(func() { c.jobs[job.Name] = job; c.jobsVersion++ })
}

// JobDeleted implements orchestrator.RunSink.
func (c *orchestratorCache) JobDeleted(name string) {
	c.update(func() { delete(c.jobs, name); c.jobsVersion++ })
}

// RunChanged implements orchestrator.RunSink.
func (c *orchestratorCache) RunChanged(run orchestrator.Run) {
	c.update(func() {
		c.runs[run.Name] = run
		if _, isCancelled := c.cancelledRuns[run.Name]; isCancelled && !run.IsDeleted {
			c.cancelledRuns[run.Name] = run
		}
	})
}

// keepCancelled makes the cache keep the last state of those runs that are being cancelled, and of no others.
func (c *orchestratorCache) keepCancelled(runs []Run) {
	c.mu.Lock()
	defer c.mu.Unlock()
	kept := map[string]orchestrator.Run{}
	for _, run := range runs {
		if !run.CancelRequested || run.HasEnded {
			continue
		}
		kept[run.Name] = c.cancelledRuns[run.Name]
		if current, exists := c.runs[run.Name]; exists && !current.IsDeleted {
			kept[run.Name] = current
		}
	}
	c.cancelledRuns = kept
}

// lastStateOf returns the last state of a run that was passed to keepCancelled. It is zero if none was seen.
func (c *orchestratorCache) lastStateOf(name string) orchestrator.Run {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cancelledRuns[name]
}

// RunDeleted implements orchestrator.RunSink.
func (c *orchestratorCache) RunDeleted(name string) { c.update(func() { delete(c.runs, name) }) }

// RunWatchLost implements orchestrator.RunSink. It is called when the watch is disconnected.
func (c *orchestratorCache) RunWatchLost(err error) {
	c.update(func() {
		c.isSynced = false
		c.unavailableReason = ""
		if cannotRun := (*orchestrator.JobsUnavailableError)(nil); errors.As(err, &cannotRun) {
			c.unavailableReason = cannotRun.Remedy
		}
	})
}

// currentUnavailableReason returns why the orchestrator cannot run jobs, or "" if it can or that is not known yet.
func (c *orchestratorCache) currentUnavailableReason() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.unavailableReason
}

// snapshot returns a copy of the cache. If synced is false the copy is stale, and may lack runs that exist.
func (c *orchestratorCache) snapshot() (
	jobs map[string]orchestrator.Job, runs map[string]orchestrator.Run, jobsVersion uint64, synced bool,
) {
	c.mu.Lock()
	defer c.mu.Unlock()
	jobs = maps.Clone(c.jobs)
	maps.DeleteFunc(jobs, func(_ string, j orchestrator.Job) bool { return j.IsIgnored })
	return jobs, maps.Clone(c.runs), c.jobsVersion, c.isSynced
}

// ignoredJobs returns why jobs are left out of a snapshot, by name.
func (c *orchestratorCache) ignoredJobs() map[string][]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	reasons := map[string][]string{}
	for name, j := range c.jobs {
		if j.IsIgnored {
			reasons[name] = j.ConfigWarnings
		}
	}
	return reasons
}

// takeDeletedRuns removes the runs of which only stopping processes remain, and returns the end of each one's grace
// period.
func takeDeletedRuns(runs map[string]orchestrator.Run) (stoppingUntil map[string]time.Time) {
	stoppingUntil = map[string]time.Time{}
	for name, run := range runs {
		if !run.IsDeleted {
			continue
		}
		delete(runs, name)
		for _, address := range run.Identity.Addresses {
			if address.ExpiresAt.After(stoppingUntil[name]) {
				stoppingUntil[name] = address.ExpiresAt
			}
		}
	}
	return stoppingUntil
}
