package controller

import (
	"maps"
	"sync"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
)

// jobDependencies is what the leader's loop and the job controller tell each other about the functions that runs
// depend on, so that no run loses the member of an exclusive group.
type jobDependencies struct {
	mu sync.Mutex
	// Each map is replaced as a whole.
	needed map[string]string      // see SetJobDependencies
	turns  map[string]decide.Turn // of the last pass
	// awaitsFollowers is true for the functions whose calls wait for followers.
	awaitsFollowers map[string]bool
}

// SetJobDependencies replaces the functions that job runs need. Each maps to a job with a run in progress, or to ""
// if the runs are only waiting for it. It never blocks on the leader's loop.
func (c *Controller) SetJobDependencies(needed map[string]string) {
	c.jobs.mu.Lock()
	defer c.jobs.mu.Unlock()
	if !maps.Equal(c.jobs.needed, needed) {
		c.jobs.needed = needed
		c.NotifyDemandChanged()
	}
}

// HoldsBackJobs reports whether runs that depend on the function must wait for another turn in an exclusive group, or
// for followers.
func (c *Controller) HoldsBackJobs(function string) bool {
	c.jobs.mu.Lock()
	defer c.jobs.mu.Unlock()
	return c.jobs.turns[function].HoldsBackJobs || c.jobs.awaitsFollowers[function]
}

// addTo sets what job runs need of each function.
func (j *jobDependencies) addTo(functions []*decide.Function) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, f := range functions {
		f.RunningJob, f.NeededByJob = j.needed[f.Name]
	}
}

func (j *jobDependencies) setTurns(turns map[string]decide.Turn) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.turns = turns
}

func (j *jobDependencies) setAwaitsFollowers(byFunction map[string]bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.awaitsFollowers = byFunction
}
