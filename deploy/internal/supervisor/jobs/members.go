package jobs

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Add takes in jobs while others run, all of them or none.
func (r *Runs) Add(jobs []manifest.Job) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopping {
		return fmt.Errorf("adding jobs: %w", localapi.ErrStopping)
	}
	for _, j := range jobs {
		if _, there := r.jobs[j.Name]; there {
			return fmt.Errorf("adding %s: %w: there is one", j.Name, localapi.ErrConflict)
		}
	}
	for _, j := range jobs {
		r.jobs[j.Name] = j
		r.ledger.PublishJob(r.describe(j))
	}
	for _, one := range r.runs {
		if _, back := r.jobs[one.job]; back && one.away == jobAway {
			r.begin(one, r.ledger.Run(one.name))
		}
	}
	return nil
}

// describe returns a job in the form which scalers read.
func (r *Runs) describe(j manifest.Job) wire.LocalJob {
	configuration, err := json.Marshal(j.Configuration)
	if err != nil { // plain strings and numbers: cannot be
		r.o.Log.Error("a job's configuration cannot be encoded", "job", j.Name, "err", err)
	}
	return wire.LocalJob{Name: j.Name, Namespace: r.o.Namespace, Configuration: configuration, Problems: j.Problems}
}

// away says whether the job of a run has gone.
type away int

const (
	here    away = iota
	leaving      // its process ends, because its job goes
	jobAway      // nothing runs until the job is back
)

// Remove lets jobs go, and returns when nothing of them runs any more. A run that was under way begins again when its job is back.
func (r *Runs) Remove(names []string) {
	r.mu.Lock()
	var ending []*run
	for _, name := range names {
		delete(r.jobs, name)
		r.ledger.DeleteJob(name)
	}
	for _, one := range r.runs {
		if slices.Contains(names, one.job) && !r.ledger.Run(one.name).Ended() && one.away == here {
			one.away = leaving
			ending = append(ending, one)
			if !isClosed(one.stop) {
				close(one.stop)
			}
		}
	}
	r.mu.Unlock()
	for _, one := range ending {
		for r.isLeaving(one) {
			time.Sleep(lookAgain) // at most for the grace that its process has
		}
	}
}

// lookAgain is the pause between two looks at whether a run has ended.
const lookAgain = 20 * time.Millisecond

func (r *Runs) isLeaving(one *run) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return one.away == leaving && r.runs[one.name] == one && !r.ledger.Run(one.name).Ended()
}

// putBack lets a run wait for its job, if it was stopped because the job has gone.
func (r *Runs) putBack(stopped *run) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if stopped.away != leaving || stopped.dropped || r.stopping {
		return false
	}
	stopped.stop = make(chan struct{})
	r.begin(stopped, r.ledger.Run(stopped.name))
	return true
}
