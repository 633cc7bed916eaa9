// Package jobs starts the job runs that are stored in the queue. Each run starts once, within its job's
// concurrency limit, and after the functions that it depends on are ready.
//
// The queue's log records which runs have begun and ended, and the orchestrator executes them. A run is
// marked as begun in the log before it is requested from the orchestrator under a fixed name. A new leader
// can therefore repeat the request without starting it twice.
package jobs

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/job"
)

// Run is one run as the queue has it.
type Run struct {
	ID          [16]byte
	Name        string // see job.RunName
	Job         string
	Spec        job.Run
	SpecMissing bool // the queue's response had no space for Spec
	Begun       bool // begun in the log; holds a concurrency slot until it ends
	Ended       bool // ended in the log
	EndedAt     time.Time
	Cancel      bool // cancellation was requested
}

// Facts are what a plan is made from.
type Facts struct {
	Now time.Time
	// Runs holds all begun runs, the ended runs that the orchestrator still has, and the oldest queued runs
	// of each job, in the order they were accepted.
	Runs []Run
	Jobs map[string]job.Configuration
	Seen map[string]orchestrator.Run // what the orchestrator has, by name
	// Ready reports whether a function is ready. An unknown function counts as ready.
	Ready func(function string) bool
	// Images holds the images that recently failed to pull.
	Images map[string]ImageBackoff
}

// ImageBackoff is the retry state of an image that could not be pulled.
type ImageBackoff struct {
	Failures int
	NextAt   time.Time // when one run may try it again
	Detail   string
}

// Plan lists the actions of one reconcile pass.
type Plan struct {
	Begin   []Run              // mark as begun in the log, then start
	Start   []Run              // begun in the log but unknown to the orchestrator: start (again)
	Ended   []orchestrator.Run // record their end in the log
	Cancel  []Run              // cancelled and no longer running: record that in the log
	Requeue []Run              // image unavailable: release their slots
	Drop    []string           // stop and remove from the orchestrator
	Wake    []string           // functions that runs depend on
	Waiting map[string]string  // why each queued run does not begin, by run name
	Next    time.Time          // when to plan again even without an event; zero for never

	blockedBy map[string]string // by job: what its first queued run is waiting for
}

// NewPlan decides what to do with every run. It does not modify f.
func NewPlan(f Facts) Plan {
	p := Plan{Waiting: map[string]string{}}
	slotsUsed, pulling := map[string]int{}, map[string]bool{}
	p.blockedBy = map[string]string{}
	known := make(map[string]bool, len(f.Runs))
	for _, run := range f.Runs {
		known[run.Name] = true
		if !run.Begun || run.Ended {
			continue
		}
		slotsUsed[run.Job]++
		seen, exists := f.Seen[run.Name]
		if !exists || !seen.Phase.Ended() && !seen.NoImage {
			pulling[f.imageOf(run)] = true
		}
		p.addWakes(run.Spec.DependsOn)
	}
	for _, run := range f.Runs {
		switch {
		case run.Ended:
			p.planEndedRun(f, run)
		case run.Begun:
			p.planBegunRun(f, run)
		default:
			p.planQueuedRun(f, run, slotsUsed, pulling)
		}
	}
	for name := range f.Seen {
		if !known[name] {
			p.Drop = append(p.Drop, name) // the queue has forgotten it
		}
	}
	slices.Sort(p.Drop)
	return p
}

// imageOf returns the image that a run needs, or "" on a platform without images.
func (f Facts) imageOf(run Run) string {
	if run.Spec.Image != "" {
		return run.Spec.Image
	}
	return f.Jobs[run.Job].Image
}

// planBegunRun plans for a run that the log marks as begun.
func (p *Plan) planBegunRun(f Facts, run Run) {
	seen, exists := f.Seen[run.Name]
	switch {
	case exists && seen.Phase.Ended() && run.Cancel, !exists && run.Cancel:
		p.Cancel = append(p.Cancel, run)
	case run.Cancel:
		p.Drop = append(p.Drop, run.Name)
	case !exists && run.SpecMissing:
		// A later response will include Spec, once the earlier runs have been read.
	case !exists:
		p.Start = append(p.Start, run)
	case seen.Phase.Ended():
		p.Ended = append(p.Ended, seen)
	case seen.NoImage:
		p.Requeue = append(p.Requeue, run)
	}
}

// planEndedRun removes an ended run from the orchestrator once its retention has passed.
func (p *Plan) planEndedRun(f Facts, run Run) {
	if _, exists := f.Seen[run.Name]; !exists {
		return
	}
	at := run.EndedAt.Add(max(minRetention, time.Duration(run.Spec.TtlSecondsAfterFinished)*time.Second))
	if f.Now.Before(at) {
		p.recheckAt(at)
		return
	}
	p.Drop = append(p.Drop, run.Name)
}

// minRetention is the minimum time that the orchestrator keeps an ended run. A deposed leader's start request
// may still be in flight, and would start the run again if it had been removed.
const minRetention = 30 * time.Second

// planQueuedRun begins a queued run, or records why it has to wait.
func (p *Plan) planQueuedRun(f Facts, run Run, slotsUsed map[string]int, pulling map[string]bool) {
	configuration, ok := f.Jobs[run.Job]
	image := f.imageOf(run)
	backoff, inBackoff := f.Images[image]
	switch {
	case !ok:
		p.Waiting[run.Name] = "there is no configuration of the job any more"
	case p.blockedBy[run.Job] != "": // later runs of a job do not overtake earlier ones
		p.Waiting[run.Name] = "the run before it waits: " + p.blockedBy[run.Job]
	case slotsUsed[run.Job] >= configuration.NumberParallelJob:
		p.Waiting[run.Name] = "as many runs as NumberParallelJob allows have not ended"
	case inBackoff && f.Now.Before(backoff.NextAt):
		p.Waiting[run.Name] = "its image cannot be had: " + backoff.Detail
		p.recheckAt(backoff.NextAt)
	case inBackoff && pulling[image]:
		p.Waiting[run.Name] = "another run tries to get its image: " + backoff.Detail
	default:
		for _, function := range run.Spec.DependsOn {
			if !f.Ready(function) {
				p.Waiting[run.Name] = "it waits for the function " + function
			}
		}
		p.addWakes(run.Spec.DependsOn)
		p.blockedBy[run.Job] = p.Waiting[run.Name]
		if p.blockedBy[run.Job] != "" {
			return
		}
		slotsUsed[run.Job]++
		pulling[image] = true
		p.Begin = append(p.Begin, run)
	}
}

func (p *Plan) addWakes(functions []string) {
	for _, function := range functions {
		if !slices.Contains(p.Wake, function) {
			p.Wake = append(p.Wake, function)
		}
	}
}

func (p *Plan) recheckAt(at time.Time) {
	if p.Next.IsZero() || at.Before(p.Next) {
		p.Next = at
	}
}

// AfterFailure returns the state after another failed pull. The delay starts at 10 s and doubles up to five
// minutes.
func (i ImageBackoff) AfterFailure(now time.Time, detail string) ImageBackoff {
	pause := min(5*time.Minute, 10*time.Second<<min(i.Failures, 5))
	return ImageBackoff{Failures: i.Failures + 1, NextAt: now.Add(pause), Detail: detail}
}
