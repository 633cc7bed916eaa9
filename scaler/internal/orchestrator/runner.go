package orchestrator

import (
	"context"
	"io"
	"time"

	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/util/backoff"
)

// Runner is implemented by orchestrators that can run jobs. A job is a configured task, and a run is one
// execution of it. The methods are safe for concurrent use.
type Runner interface {
	// WatchRuns sends sink all jobs and runs and then every change, until ctx is done. It reconnects and
	// returns in the same way as Orchestrator.Watch.
	WatchRuns(ctx context.Context, sink RunSink) error
	// StartRun starts a run. If a run of that name exists, StartRun succeeds and changes nothing. It fails
	// with ErrStaleEpoch, ErrNotFound (no such job), ErrUnreachable, ErrRetryLater or ErrRefused (retrying
	// would not help).
	StartRun(ctx context.Context, request RunRequest) error
	// DeleteRun stops a run if it is still running, and deletes it. The last state that WatchRuns sends before the
	// deletion has the run's Output. Deleting an unknown run succeeds. epoch is the fencing token of the requesting
	// leader.
	DeleteRun(ctx context.Context, name string, epoch uint64) error
	// CopyRunOutput copies the lines that options selects from a run's output to w.
	CopyRunOutput(ctx context.Context, w io.Writer, name string, options logquery.Options) error
}

// NamespacedRunner is a Runner whose jobs belong to namespaces. It names those outside SlimFaas' own NAME.NAMESPACE, in
// Job and RunRequest. A Run has the short name and a Namespace.
type NamespacedRunner interface {
	// JobScope returns the namespace of SlimFaas, and the watched namespace if there is only one.
	JobScope() (own, only string)
}

// OutputReader is implemented by orchestrators that keep the output of replicas. It is safe for concurrent
// use.
type OutputReader interface {
	// CopyReplicaOutput copies a replica's output to w. With options.Follow, it keeps streaming until
	// the replica is removed. An empty replica selects the function's newest one, running or not. It fails
	// with ErrNotFound (no output is left), ErrUnreachable, ErrRefused or a logquery.UnsupportedError.
	CopyReplicaOutput(ctx context.Context, w io.Writer, function, replica string, options logquery.Options) error
}

// RunSink receives what WatchRuns sees, from one goroutine at a time. None of its methods may block.
type RunSink interface {
	// ResetRuns replaces the sink's state with a full snapshot. Anything that is not listed does not exist.
	ResetRuns(jobs []Job, runs []Run)
	// JobChanged delivers the complete new configuration of one job, and JobDeleted reports its deletion.
	JobChanged(Job)
	JobDeleted(name string)
	// RunChanged delivers the complete new state of one run, and RunDeleted reports its deletion.
	RunChanged(Run)
	RunDeleted(name string)
	// RunWatchLost reports that the watch broke. The sink's state is stale until the next ResetRuns. If err
	// is a *JobsUnavailableError, ResetRuns is not called again until the setup is fixed.
	RunWatchLost(err error)
}

// JobsUnavailableError is the error of an orchestrator that lacks the setup or permissions to run jobs.
type JobsUnavailableError struct {
	Remedy string // what is missing and how to fix it, for callers and operators
}

func (r *JobsUnavailableError) Error() string { return r.Remedy }

// Job is one job that the orchestrator can run.
type Job struct {
	Name           string // lower case
	Namespace      string
	Configuration  job.Configuration // with defaults filled in
	ConfigWarnings []string          // invalid settings; the job still runs without them
	ClaimedName    string            // the name that it takes if NameKeeper.SettleClaim grants it
	IsIgnored      bool              // it cannot run, and is reported only for its ConfigWarnings
}

// RunRequest asks for a run.
type RunRequest struct {
	Name  string // of the run, see job.RunName
	Job   string
	ID    string // the ID that the queue gave the run; drivers store it in a label
	Spec  job.Run
	Epoch uint64 // fencing token of the requesting leader; refused if lower than one seen before
	// PriorAttempts is how many attempts the run had before it was interrupted. Run.Attempts includes them, and
	// Spec.BackoffLimit is already lower by as many.
	PriorAttempts int
}

// RunPhase is the lifecycle state of a run.
type RunPhase int

// Phases of a run.
const (
	RunPending   RunPhase = iota // about to start
	RunRunning                   // a process, container or pod is running
	RunRetrying                  // an attempt failed, and another will follow
	RunSucceeded                 // terminal
	RunFailed                    // terminal
)

// IsTerminal reports whether p is a terminal phase.
func (p RunPhase) IsTerminal() bool { return p >= RunSucceeded }

// Run is the orchestrator's state of one run.
type Run struct {
	Name     string
	ID       string // as in its RunRequest
	Job      string
	Phase    RunPhase
	Attempts int    // attempts started so far
	ExitCode int    // of the last attempt that ended
	Detail   string // human-readable reason why it failed or is waiting
	// Interrupted means that the run has failed because its platform stopped it, and may have retries left.
	Interrupted bool
	// ImageUnavailable means that the image is currently unavailable. Detail says why.
	ImageUnavailable   bool
	Host               string // address while it runs; empty if it is the node's address or not yet known
	AddressPending     bool   // Host is not reported yet, but the run may already be using it
	StartedAt, EndedAt time.Time
	Output             string    // tail of its output, set once it has ended
	Identity           *Identity // nil if the run can be recognized only by Host
	Namespace          string    // empty if the orchestrator has only one
	// IsInitializing means that an init container of the run is running, and the main container has not started.
	IsInitializing bool
	// IsDeleted means that only stopping processes remain of the run. It has an Identity, but no state.
	IsDeleted bool
	// StopDeadline is the end of the grace period of an attempt that is being stopped, or zero.
	StopDeadline time.Time
}

// MaxRetryDelay returns how long a platform may back off before the run's next attempt. Kubernetes waits longest: 10 s,
// doubled after each attempt, up to 10 minutes.
func (r Run) MaxRetryDelay() time.Duration {
	return backoff.Delay(r.Attempts, 10*time.Second, 10*time.Minute)
}
