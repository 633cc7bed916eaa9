// Package jobs starts what the queue holds of jobs: within the limits of each job, when what it depends on is awake, and once.
//
// The queue's log says which runs are begun and ended; the orchestrator carries them out. A run is begun in the log first, and only then
// asked for, by its own name: whoever leads next asks again, and finds it.
package jobs

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/job"
)

// Run is one run as the queue has it.
type Run struct {
	ID      [16]byte
	Name    string // see job.RunName
	Job     string
	What    job.Run
	Unread  bool // What is not known: the queue had no room for it in its answer
	Begun   bool // in the log: it holds one of its job's places until its end is there, too
	Over    bool // its end is in the log
	EndedAt time.Time
	Cancel  bool // somebody wants it to end
}

// Facts are what a plan is made from.
type Facts struct {
	Now time.Time
	// Runs are all that are begun, all that ended and are not forgotten by the orchestrator, and the oldest of each job that wait. They are
	// in the order in which they were accepted.
	Runs []Run
	Jobs map[string]job.Configuration
	Seen map[string]orchestrator.Run // what the orchestrator has, by name
	// Ready says whether a function is awake and ready; one that there is not is ready.
	Ready func(function string) bool
	// Images are those that could not be had lately.
	Images map[string]Image
}

// Image is one that could not be had.
type Image struct {
	Tries  int
	NextAt time.Time // when one run may ask for it again
	Detail string
}

// Plan is what follows from facts.
type Plan struct {
	Begin   []Run              // to be begun in the log, and then asked for
	Ask     []Run              // begun in the log, and not known to the orchestrator: to be asked for (again)
	Ended   []orchestrator.Run // their end is to be written into the log
	Cancel  []Run              // wanted to end, and over: to be written into the log as cancelled
	PutBack []Run              // their image cannot be had: they give their place back
	Drop    []string           // to be ended where they run, and forgotten by the orchestrator
	Wake    []string           // functions that runs depend on: to be woken and kept awake
	Waiting map[string]string  // why a run does not begin, by its name, for people
	Next    time.Time          // when to look again though nothing happens; zero: never

	first map[string]string // by job: what the run waits for that comes before all others
}

// Make makes a plan. It changes nothing of what it is given.
func Make(f Facts) Plan {
	p := Plan{Waiting: map[string]string{}}
	places, trying := map[string]int{}, map[string]bool{}
	p.first = map[string]string{}
	known := make(map[string]bool, len(f.Runs))
	for _, run := range f.Runs {
		known[run.Name] = true
		if !run.Begun || run.Over {
			continue
		}
		places[run.Job]++
		seen, there := f.Seen[run.Name]
		if !there || !seen.Phase.Ended() && !seen.NoImage {
			trying[f.image(run)] = true
		}
		p.wake(run.What.DependsOn)
	}
	for _, run := range f.Runs {
		switch {
		case run.Over:
			p.forget(f, run)
		case run.Begun:
			p.follow(f, run)
		default:
			p.begin(f, run, places, trying)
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

// image is the one that a run needs; empty where there are none.
func (f Facts) image(run Run) string {
	if run.What.Image != "" {
		return run.What.Image
	}
	return f.Jobs[run.Job].Image
}

// follow looks after a run that is begun in the log.
func (p *Plan) follow(f Facts, run Run) {
	seen, there := f.Seen[run.Name]
	switch {
	case there && seen.Phase.Ended() && run.Cancel, !there && run.Cancel:
		p.Cancel = append(p.Cancel, run)
	case run.Cancel:
		p.Drop = append(p.Drop, run.Name)
	case !there && run.Unread:
		// The next answer has it, when what came first has been asked for.
	case !there:
		p.Ask = append(p.Ask, run)
	case seen.Phase.Ended():
		p.Ended = append(p.Ended, seen)
	case seen.NoImage:
		p.PutBack = append(p.PutBack, run)
	}
}

// forget lets the orchestrator forget a run some time after its end.
func (p *Plan) forget(f Facts, run Run) {
	if _, there := f.Seen[run.Name]; !there {
		return
	}
	at := run.EndedAt.Add(max(leastKept, time.Duration(run.What.TtlSecondsAfterFinished)*time.Second))
	if f.Now.Before(at) {
		p.lookAt(at)
		return
	}
	p.Drop = append(p.Drop, run.Name)
}

// leastKept is how long a run stays with the orchestrator after its end at least. A deposed leader may have asked for it and not been heard
// yet: were the run forgotten by then, it would begin again.
const leastKept = 30 * time.Second

// begin begins a run that waits, if it may.
func (p *Plan) begin(f Facts, run Run, places map[string]int, trying map[string]bool) {
	configuration, ok := f.Jobs[run.Job]
	image := f.image(run)
	missing, held := f.Images[image]
	switch {
	case !ok:
		p.Waiting[run.Name] = "there is no configuration of the job any more"
	case p.first[run.Job] != "": // it keeps its turn: what came later of the same job does not overtake it
		p.Waiting[run.Name] = "the run before it waits: " + p.first[run.Job]
	case places[run.Job] >= configuration.NumberParallelJob:
		p.Waiting[run.Name] = "as many runs as NumberParallelJob allows have not ended"
	case held && f.Now.Before(missing.NextAt):
		p.Waiting[run.Name] = "its image cannot be had: " + missing.Detail
		p.lookAt(missing.NextAt)
	case held && trying[image]:
		p.Waiting[run.Name] = "another run tries to get its image: " + missing.Detail
	default:
		for _, function := range run.What.DependsOn {
			if !f.Ready(function) {
				p.Waiting[run.Name] = "it waits for the function " + function
			}
		}
		p.wake(run.What.DependsOn)
		p.first[run.Job] = p.Waiting[run.Name]
		if p.first[run.Job] != "" {
			return
		}
		places[run.Job]++
		trying[image] = true
		p.Begin = append(p.Begin, run)
	}
}

func (p *Plan) wake(functions []string) {
	for _, function := range functions {
		if !slices.Contains(p.Wake, function) {
			p.Wake = append(p.Wake, function)
		}
	}
}

func (p *Plan) lookAt(at time.Time) {
	if p.Next.IsZero() || at.Before(p.Next) {
		p.Next = at
	}
}

// Missing is what is known of an image after one more run could not get it: the next try comes after 10 s, then after twice the time up to
// five minutes.
func (i Image) Missing(now time.Time, detail string) Image {
	pause := min(5*time.Minute, 10*time.Second<<min(i.Tries, 5))
	return Image{Tries: i.Tries + 1, NextAt: now.Add(pause), Detail: detail}
}
