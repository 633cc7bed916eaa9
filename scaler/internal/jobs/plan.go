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
	"github.com/slimfaas/slimfaas/shared/util/backoff"
)

// Run is the queue's record of one execution of a job.
type Run struct {
	ID              [16]byte
	Name            string // see job.RunName
	Job             string
	Spec            job.Run
	SpecMissing     bool // the queue's response had no space for Spec
	HasBegun        bool // marked as begun in the queue; holds a concurrency slot until it ends
	HasStarted      bool // the queue has the start time of its first attempt
	Attempts        int  // those that the queue knows of
	HasEnded        bool // marked as ended in the queue
	EndedAt         time.Time
	CancelRequested bool
	DependencyErr   error // why the functions that a queued run depends on cannot be ready together
}

// PlanInput is the state that NewPlan decides from.
type PlanInput struct {
	Now time.Time
	// Runs holds all begun runs, the ended runs that the orchestrator still has, and the oldest queued runs
	// of each job, in the order they were accepted.
	Runs         []Run
	Jobs         map[string]job.Configuration
	ObservedRuns map[string]orchestrator.Run // what the orchestrator has, by name
	// IsFunctionReady reports whether a function is ready for a job. An unknown function counts as ready.
	IsFunctionReady func(function, job string) bool
	// ImageBackoffs holds the images that recently failed to pull.
	ImageBackoffs map[string]ImageBackoff
	// MissingSince holds, by name, since when the orchestrator has lacked a run that had started.
	MissingSince map[string]time.Time
	// StoppingUntil holds, by name, the end of the grace period of a deleted run whose process has not exited.
	StoppingUntil map[string]time.Time
}

// ImageBackoff is the retry state of an image that could not be pulled.
type ImageBackoff struct {
	Failures  int
	RetryAt   time.Time // when one run may try it again
	LastError string
}

// Plan lists the actions of one reconcile pass.
type Plan struct {
	ToMarkBegunAndStart []Run              // queued runs that may start now
	ToRetryStart        []Run              // begun in the queue, but unknown to the orchestrator
	ToMarkEnded         []orchestrator.Run // ended in the orchestrator
	ToMarkInterrupted   []Run              // lost by the orchestrator, and without a retry
	ToMarkCancelled     []Run              // cancelled and no longer running
	ToRequeue           []Run              // image unavailable: release their slots
	ToRemove            []string           // stop and remove from the orchestrator
	FunctionsToWake     []string           // functions that runs depend on
	WaitReasons         map[string]string  // why each queued or interrupted run does not start, by run name
	ReplanAt            time.Time          // when to plan again even without an event; zero for never
	// Dependencies maps each of FunctionsToWake to a job whose run has begun or begins now, or to "" if there is none.
	Dependencies map[string]string

	blockedBy           map[string]string   // by job: what its first queued run is waiting for
	unreadyDependencies map[string][]string // by run name: the functions that the run is waiting for
	startErrors         map[string]string   // why the last start of each of ToRetryStart failed; set by reconcile
}

// NewPlan decides what to do with every run. It does not modify in.
func NewPlan(in PlanInput) Plan {
	p := Plan{WaitReasons: map[string]string{}, Dependencies: map[string]string{}}
	slotsUsed, imagesInUse := map[string]int{}, map[string]bool{}
	p.blockedBy = map[string]string{}
	p.unreadyDependencies = map[string][]string{}
	inQueue := make(map[string]bool, len(in.Runs))
	for _, run := range in.Runs {
		inQueue[run.Name] = true
		if !run.HasBegun || run.HasEnded {
			continue
		}
		slotsUsed[run.Job]++
		observed, exists := in.ObservedRuns[run.Name]
		if !exists || (!observed.Phase.IsTerminal() && !observed.ImageUnavailable) {
			imagesInUse[in.imageOf(run)] = true
		}
		if !exists && run.HasStarted {
			continue // see planInterruptedRun
		}
		p.addWakes(run.Spec.DependsOn)
		p.markInUse(run)
	}
	for _, run := range in.Runs {
		switch {
		case run.HasEnded:
			p.planEndedRun(in, run)
		case run.HasBegun:
			p.planBegunRun(in, run)
		default:
			p.planQueuedRun(in, run, slotsUsed, imagesInUse)
		}
	}
	for name := range in.ObservedRuns {
		if !inQueue[name] {
			p.ToRemove = append(p.ToRemove, name) // the queue no longer has a record of it
		}
	}
	slices.Sort(p.ToRemove)
	return p
}

// imageOf returns the image that a run needs, or "" on a platform without images.
func (in PlanInput) imageOf(run Run) string {
	if run.Spec.Image != "" {
		return run.Spec.Image
	}
	return in.Jobs[run.Job].Image
}

// planBegunRun plans for a run that the queue has marked as begun.
func (p *Plan) planBegunRun(in PlanInput, run Run) {
	observed, exists := in.ObservedRuns[run.Name]
	switch {
	case exists && observed.Phase.IsTerminal() && run.CancelRequested, !exists && run.CancelRequested:
		p.ToMarkCancelled = append(p.ToMarkCancelled, run)
	case run.CancelRequested:
		p.ToRemove = append(p.ToRemove, run.Name)
	case run.SpecMissing && (!exists || observed.Interrupted):
		// A later response will include Spec, once the earlier runs have been read.
	case !exists && run.HasStarted:
		p.planInterruptedRun(in, run)
	case !exists:
		p.ToRetryStart = append(p.ToRetryStart, run)
	case observed.Interrupted && observed.Attempts <= run.Spec.BackoffLimit:
		p.ToRemove = append(p.ToRemove, run.Name) // planInterruptedRun then starts it again
	case observed.Phase.IsTerminal():
		p.ToMarkEnded = append(p.ToMarkEnded, observed)
	case observed.ImageUnavailable:
		p.ToRequeue = append(p.ToRequeue, run)
	}
}

const reasonJobMissing = "the job's configuration no longer exists"

// maxWatchLag is how long a run must be missing before it fails. The watch of a new leader may be behind that of the
// leader that saw the run start.
const maxWatchLag = 3 * time.Second

// usedAttempts returns how many attempts count against the BackoffLimit of a run that the orchestrator does not have.
func (r Run) usedAttempts() int {
	if !r.HasStarted {
		return 0
	}
	return max(r.Attempts, 1)
}

// planInterruptedRun plans for a run that the orchestrator has lost, so that its last attempt has failed. If it has a
// retry, it starts again once its job exists and its dependencies are ready. Until then they are not in use, or an
// exclusive group and the run could wait for each other.
func (p *Plan) planInterruptedRun(in PlanInput, run Run) {
	if until := in.StoppingUntil[run.Name]; in.Now.Before(until) {
		p.WaitReasons[run.Name] = "its interrupted attempt is still stopping"
		p.recheckAt(until)
		return
	}
	if run.usedAttempts() > run.Spec.BackoffLimit {
		if failAt := in.MissingSince[run.Name].Add(maxWatchLag); in.Now.Before(failAt) {
			p.recheckAt(failAt)
		} else {
			p.ToMarkInterrupted = append(p.ToMarkInterrupted, run)
		}
		return
	}
	if _, isConfigured := in.Jobs[run.Job]; !isConfigured {
		p.WaitReasons[run.Name] = reasonJobMissing
		return
	}
	p.planDependencies(in, run)
	if p.WaitReasons[run.Name] == "" {
		p.markInUse(run)
		p.ToRetryStart = append(p.ToRetryStart, run)
	}
}

// planEndedRun removes an ended run from the orchestrator once its retention has passed.
func (p *Plan) planEndedRun(in PlanInput, run Run) {
	if _, exists := in.ObservedRuns[run.Name]; !exists {
		return
	}
	removeAt := run.EndedAt.Add(max(minRetention, time.Duration(run.Spec.TtlSecondsAfterFinished)*time.Second))
	if in.Now.Before(removeAt) {
		p.recheckAt(removeAt)
		return
	}
	p.ToRemove = append(p.ToRemove, run.Name)
}

// minRetention is the minimum time that the orchestrator keeps an ended run. A former leader's start request
// may still be in flight, and would start the run again if it had been removed.
const minRetention = 30 * time.Second

// planQueuedRun begins a queued run, or records why it has to wait.
func (p *Plan) planQueuedRun(in PlanInput, run Run, slotsUsed map[string]int, imagesInUse map[string]bool) {
	configuration, isConfigured := in.Jobs[run.Job]
	image := in.imageOf(run)
	backoff, inBackoff := in.ImageBackoffs[image]
	switch {
	case !isConfigured:
		p.WaitReasons[run.Name] = reasonJobMissing
	case run.DependencyErr != nil: // waking its functions would only make them displace each other
		p.WaitReasons[run.Name] = run.DependencyErr.Error()
	case p.blockedBy[run.Job] != "": // later runs of a job do not overtake earlier ones
		p.WaitReasons[run.Name] = "an earlier run is waiting: " + p.blockedBy[run.Job]
	case slotsUsed[run.Job] >= configuration.NumberParallelJob:
		p.WaitReasons[run.Name] = "the job has reached its NumberParallelJob limit"
	case inBackoff && in.Now.Before(backoff.RetryAt):
		p.WaitReasons[run.Name] = "its image is unavailable: " + backoff.LastError
		p.recheckAt(backoff.RetryAt)
	case inBackoff && imagesInUse[image]:
		p.WaitReasons[run.Name] = "another run is retrying the image pull: " + backoff.LastError
	default:
		p.planDependencies(in, run)
		p.blockedBy[run.Job] = p.WaitReasons[run.Name]
		if p.blockedBy[run.Job] != "" {
			return
		}
		slotsUsed[run.Job]++
		imagesInUse[image] = true
		p.markInUse(run)
		p.ToMarkBegunAndStart = append(p.ToMarkBegunAndStart, run)
	}
}

// planDependencies wakes a run's dependencies, and records those that it has to wait for.
func (p *Plan) planDependencies(in PlanInput, run Run) {
	for _, function := range run.Spec.DependsOn {
		if !in.IsFunctionReady(function, run.Job) {
			p.WaitReasons[run.Name] = "it is waiting for the function " + function
			p.unreadyDependencies[run.Name] = append(p.unreadyDependencies[run.Name], function)
		}
	}
	p.addWakes(run.Spec.DependsOn)
}

func (p *Plan) addWakes(functions []string) {
	for _, function := range functions {
		if !slices.Contains(p.FunctionsToWake, function) {
			p.FunctionsToWake = append(p.FunctionsToWake, function)
			p.Dependencies[function] = ""
		}
	}
}

// markInUse records that a run in progress needs its dependencies. It must follow addWakes.
func (p *Plan) markInUse(run Run) {
	for _, function := range run.Spec.DependsOn {
		p.Dependencies[function] = run.Job
	}
}

func (p *Plan) recheckAt(at time.Time) {
	if p.ReplanAt.IsZero() || at.Before(p.ReplanAt) {
		p.ReplanAt = at
	}
}

// AfterFailure returns the state after another failed pull. The delay starts at 10 s and doubles up to five
// minutes.
func (b ImageBackoff) AfterFailure(now time.Time, detail string) ImageBackoff {
	delay := backoff.Delay(b.Failures+1, 10*time.Second, 5*time.Minute)
	return ImageBackoff{Failures: b.Failures + 1, RetryAt: now.Add(delay), LastError: detail}
}
