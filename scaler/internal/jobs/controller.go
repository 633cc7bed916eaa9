package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// lookEvery is the longest pause between two looks at the queue: the net behind its hints. Functions that runs depend on are kept
	// awake at this pace, too.
	lookEvery = time.Second
	// lookSeldom is that pause without any job or run. The queue then accepts no run.
	lookSeldom = 5 * time.Second
	// lookAgain is the pause after a look that failed, and before the leader states the table.
	lookAgain = 100 * time.Millisecond
	// requestWithin bounds one request to the queue or to the orchestrator.
	requestWithin = 10 * time.Second
	// maxRequests to the orchestrator are under way at the same time.
	maxRequests = 32
	// queuedAhead is how many waiting runs of a job are read beyond its places.
	queuedAhead = 100
)

// Queue is what jobs need of the queue.
type Queue interface {
	JobWork(ctx context.Context, request *wire.JobWorkRequest) (*wire.JobWorkResponse, error)
	ChangeJobs(ctx context.Context, changes []*wire.JobChange) ([]*wire.OpResult, error)
}

// Options of a Controller. All are required but Unavailable and NamespacesTrustEachOther.
type Options struct {
	Runner orchestrator.Runner // nil: jobs cannot be run, and Unavailable says why
	Queue  Queue
	// Ready says whether a function is awake and ready; one that there is not is ready.
	Ready func(function string) bool
	// Resolve returns the functions that a DependsOn list written in namespace refers to.
	Resolve func(namespace string, dependsOn []string) []string
	// Wake wants functions awake. It is called again and again for as long as they are needed.
	Wake func(functions []string)
	// CallsFrom tells edges at which addresses runs of a job live. Without runs there are none any more.
	CallsFrom   func(ctx context.Context, name, namespace string, runs []*wire.Replica) error
	Unavailable string // for callers, with what to do about it
	// NamespacesTrustEachOther makes functions and runs of jobs internal callers of the jobs in every namespace.
	NamespacesTrustEachOther bool
	Log                      *slog.Logger
}

// Controller looks after runs. While its scaler does not lead it only listens.
type Controller struct {
	Options
	view *view
	hint notify.Signal // the queue says that something is new
	last atomic.Pointer[look]
}

// New makes a controller.
func New(o Options) *Controller {
	return &Controller{Options: o, view: newView(), hint: notify.New()}
}

// Changed says that the queue has something new. It never blocks.
func (c *Controller) Changed() { c.hint.Send() }

// Watch follows the orchestrator until ctx ends.
func (c *Controller) Watch(ctx context.Context) error {
	if c.Runner == nil {
		<-ctx.Done()
		return ctx.Err()
	}
	return c.Runner.WatchRuns(ctx, c.view)
}

// term is one time of leading. Everything in it belongs to its goroutine but what mu guards.
type term struct {
	*Controller
	images     map[string]Image
	configured uint64 // of view.setup, as the queue knows it
	refused    string // of view.unavailable, as the queue knows it
	waiting    map[string]string
	asked      map[[16]byte]job.Run // what the runs of the last answer were asked for
	calendar   Calendar
	read       uint64                 // the highest place of a schedule that is in the calendar
	held       map[[16]byte]time.Time // instants of schedules that could not start their run yet
	callers    map[string]callers     // by job: what edges know of the addresses of its runs
	requests   sync.WaitGroup
	slots      chan struct{}

	mu   sync.Mutex
	busy map[string]bool // names of runs with a request under way
}

// Lead looks after runs until ctx ends. epoch is that of the leader; 0: it does not state the table yet.
func (c *Controller) Lead(ctx context.Context, epoch func() uint64) {
	t := &term{Controller: c, images: map[string]Image{}, held: map[[16]byte]time.Time{}, callers: map[string]callers{}, slots: make(chan struct{}, maxRequests), busy: map[string]bool{}}
	defer t.requests.Wait()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-c.hint:
		case <-c.view.changed:
		}
		pause := lookAgain
		if now := epoch(); now != 0 {
			next, err := t.pass(ctx, now)
			switch {
			case err == nil:
				pause = next
			case ctx.Err() == nil:
				c.Log.Warn("jobs could not be looked after; trying again", "err", err)
				pause = lookEvery
			}
		}
		timer.Reset(pause)
	}
}

// pass looks at everything once, and says when to look again at the latest.
func (t *term) pass(ctx context.Context, epoch uint64) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, requestWithin)
	defer cancel()
	jobs, seen, setup, synced := t.view.state()
	if t.Runner != nil && !synced {
		return lookEvery, t.refuse(ctx, epoch) // the orchestrator will tell
	}
	if err := t.tellCallers(ctx, jobs, seen); err != nil {
		return 0, err
	}
	if t.configured != setup || setup == 0 {
		if err := t.configure(ctx, epoch, jobs); err != nil {
			return 0, err
		}
		t.configured, t.refused = max(setup, 1), ""
	}
	if t.Runner == nil {
		return time.Minute, nil
	}
	facts := Facts{Now: time.Now(), Jobs: map[string]job.Configuration{}, Seen: seen, Ready: t.Ready, Images: t.images}
	request := &wire.JobWorkRequest{Queued: queuedAhead, SchedulesAfter: t.read}
	for name, one := range jobs {
		facts.Jobs[name] = one.Configuration
		request.Queued = max(request.GetQueued(), uint32(one.Configuration.NumberParallelJob+queuedAhead)) //nolint:gosec // at most job.MaxParallel
	}
	for _, run := range seen {
		if id, err := uuid.Parse(run.ID); err == nil {
			request.Also = append(request.Also, id[:])
		}
	}
	for id := range t.asked {
		request.Read = append(request.Read, id[:])
	}
	work, err := t.Queue.JobWork(ctx, request)
	if err != nil {
		return 0, fmt.Errorf("read the runs that the queue has: %w", err)
	}
	records, before := map[string]*wire.JobRun{}, t.asked
	t.asked = make(map[[16]byte]job.Run, len(work.GetRuns()))
	for _, run := range work.GetRuns() {
		one, err := runOf(run, before)
		if err != nil {
			t.Log.Error("a run in the queue cannot be read and is left alone", "job", run.GetJob(), "err", err)
			continue
		}
		if !one.Unread {
			t.asked[one.ID] = one.What
		}
		one.What.DependsOn = t.Resolve(jobs[one.Job].Namespace, one.What.DependsOn)
		facts.Runs = append(facts.Runs, one)
		records[one.Name] = run
	}
	plan := Make(facts)
	if err := t.carryOut(ctx, epoch, plan, facts, records); err != nil {
		return 0, err
	}
	if len(plan.Wake) > 0 {
		t.Wake(plan.Wake)
	}
	t.last.Store(&look{facts: facts, waiting: plan.Waiting})
	t.tellWaiting(plan.Waiting)
	if t.learn(work) {
		return 0, nil
	}
	if err := t.fire(ctx, epoch); err != nil {
		return 0, fmt.Errorf("start what is due: %w", err)
	}
	every := lookEvery
	if len(jobs)+len(seen)+len(work.GetRuns()) == 0 {
		every = lookSeldom
	}
	pause := time.Until(notify.Due(every))
	for _, at := range []time.Time{plan.Next, t.calendar.Next()} {
		if !at.IsZero() {
			pause = max(0, min(pause, time.Until(at)))
		}
	}
	return pause, nil
}

// refuse tells the queue why the orchestrator can run no job, where it has said so.
func (t *term) refuse(ctx context.Context, epoch uint64) error {
	why := t.view.unavailable()
	if why == "" || why == t.refused {
		return nil
	}
	setup := &wire.JobConfigure{Epoch: epoch, Unavailable: why, NamespacesApart: !t.NamespacesTrustEachOther}
	if _, err := t.change(ctx, &wire.JobChange{Change: &wire.JobChange_Configure{Configure: setup}}); err != nil {
		return fmt.Errorf("tell the queue that no job can be run: %w", err)
	}
	t.configured, t.refused = 0, why
	return nil
}

// configure tells the queue which jobs there are.
func (t *term) configure(ctx context.Context, epoch uint64, jobs map[string]orchestrator.Job) error {
	setup := &wire.JobConfigure{Epoch: epoch, Unavailable: t.Unavailable, NamespacesApart: !t.NamespacesTrustEachOther}
	size := 0
	for _, name := range slices.Sorted(maps.Keys(jobs)) {
		one := jobs[name]
		schedules, bytes, err := configured(name, one.Configuration.Schedules)
		if err != nil {
			return err
		}
		size += bytes
		if size <= maxConfigured {
			setup.Schedules = append(setup.Schedules, schedules...)
		} else {
			t.Log.Error("the schedules in a job's configuration are left out: all jobs together have too many", "job", name, "bytes", size, "limit", maxConfigured)
		}
		one.Configuration.Schedules = nil
		text, err := json.Marshal(one.Configuration.WithoutValues())
		if err != nil {
			return fmt.Errorf("encode the configuration of job %s: %w", name, err)
		}
		setup.Jobs = append(setup.Jobs, &wire.JobConfiguration{Name: name, Namespace: one.Namespace, Configuration: text, Problems: one.Problems})
		for _, problem := range one.Problems {
			t.Log.Warn("a job has a setting that cannot be used", "job", name, "problem", problem)
		}
	}
	if _, err := t.change(ctx, &wire.JobChange{Change: &wire.JobChange_Configure{Configure: setup}}); err != nil {
		return fmt.Errorf("tell the queue which jobs there are: %w", err)
	}
	return nil
}

// errDeposed: another scaler leads. The election will end this term.
var errDeposed = errors.New("another scaler leads")

// change carries out changes in the queue. A result says no where a run has moved on meanwhile: the next look sees that.
func (t *term) change(ctx context.Context, changes ...*wire.JobChange) ([]*wire.OpResult, error) {
	var all []*wire.OpResult
	for batch := range slices.Chunk(changes, wire.MaxBatchOps/2) {
		results, err := t.Queue.ChangeJobs(ctx, batch)
		if err != nil {
			return nil, fmt.Errorf("change jobs in the queue: %w", err)
		}
		for _, result := range results {
			if result.GetCode() == wire.Code_CODE_STALE {
				return nil, errDeposed
			}
		}
		all = append(all, results...)
	}
	return all, nil
}

// runOf is a run as plans know it. asked has what is known of requests that do not come again.
func runOf(run *wire.JobRun, asked map[[16]byte]job.Run) (Run, error) {
	id, err := uuid.FromBytes(run.GetId())
	if err != nil {
		return Run{}, fmt.Errorf("read its id: %w", err)
	}
	one := Run{ID: id, Name: job.RunName(run.GetJob(), id), Job: run.GetJob(), Cancel: run.GetCancel(), EndedAt: time.UnixMilli(run.GetEndedUnixMs())}
	one.Over = run.GetState() > wire.JobRunState_JOB_RUN_STATE_BEGUN
	one.Begun = run.GetState() == wire.JobRunState_JOB_RUN_STATE_BEGUN
	if run.GetRequestSeq() > 0 {
		what, known := asked[id]
		one.What, one.Unread = what, !known
		return one, nil
	}
	if err := json.Unmarshal(run.GetRequest(), &one.What); err != nil {
		return one, fmt.Errorf("read what was asked for: %w", err)
	}
	return one, nil
}

// tellWaiting logs each reason once.
func (t *term) tellWaiting(waiting map[string]string) {
	for name, why := range waiting {
		if t.waiting[name] != why {
			t.Log.Debug("a run waits", "run", name, "reason", why)
		}
	}
	t.waiting = waiting
}
