package restart

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

const (
	// progressTimeout is how long a restart may go without progress, unless it waits for a drain or a start.
	progressTimeout = 10 * time.Minute
	// crashLoopCount is how many crashes in a row fail a restart. A new replica may crash once or twice because the
	// old one still holds a lock.
	crashLoopCount = 3
)

// State says whether a restart has a result. The values are those of statusview.RestartState.
type State string

// The states of a restart.
const (
	Running   State = "Running"
	Succeeded State = "Succeeded"
	Failed    State = "Failed"
)

// Status is the progress or the result of a restart, as in statusview.Restart.
type Status struct {
	State                      State
	Wanted, NewReady, OldReady int
	Cause                      function.Cause
	Detail                     string
}

// updateStatus records the progress, and the result once there is one.
func (r *Restart) updateStatus(in Input, demand Demand, replicas classifiedReplicas) {
	r.KeepsAwake = false
	if in.DesiredReplicas == 0 && (!r.IsActive() || demand.StopsAll) {
		r.endAsleep()
		return
	}
	if !r.isReplacing {
		r.FinalReplicas = min(r.FinalReplicas, in.DesiredReplicas)
	}
	r.recordProgress(in, replicas)
	isRequested := in.DesiredReplicas >= r.FinalReplicas && r.ReplicasAfterBatch == noBatch
	isStarting := isRequested && (replicas.old+replicas.newReady < r.FinalReplicas || r.AwaitsRollout)
	r.startingSince = cmp.Or(r.startingSince, in.Now)
	if !isStarting || replicas.awaitsExit {
		r.startingSince = time.Time{}
	}
	if !r.startingSince.IsZero() || (in.Drain != nil && len(in.Drain.Stoppable) == 0) {
		r.lastWaitingAt = in.Now
	}
	r.recordCrashes(replicas.unready)
	failed := slices.IndexFunc(replicas.unready, r.hasFailedToStart)
	switch {
	case demand.UnmanagedReason != "":
		r.fail(function.CauseOther, demand.UnmanagedReason)
	case r.isReplacing && in.NoScaleDownReason != "":
		r.fail(function.CauseOther, in.NoScaleDownReason)
	case r.ReplicasAfterBatch == 0 && in.StopError != "": // calls are waiting, although the old replicas could serve
		r.fail(function.CauseOther, "its replicas could not be stopped", in.StopError)
	case isRequested && replicas.old == 0 && !isStarting:
		r.Status.State = Succeeded
	case isRequested && failed >= 0: // ending before that would leave the function with fewer replicas
		replica := replicas.unready[failed]
		r.failStart(in, demand, replica.Cause, replica.Name, replica.Failure)
	case isRequested && r.AwaitsRollout && in.ReplicaCreateError != "":
		r.failStart(in, demand, function.CauseCannotRun, in.ReplicaCreateError)
	case !r.startingSince.IsZero() && in.Now.Sub(r.startingSince) >= in.StartTimeout:
		r.failStart(in, demand, function.CauseStartTimeout,
			"a new replica was not ready within "+userinput.FormatDuration(in.StartTimeout), r.Status.Detail)
	case min(in.Now.Sub(r.LastProgressAt), in.Now.Sub(r.lastWaitingAt)) > progressTimeout:
		r.fail(function.CauseOther, "it made no progress for "+userinput.FormatDuration(progressTimeout),
			cmp.Or(in.WaitingFor, r.Status.Detail))
	default:
		r.KeepsAwake = isStarting && demand.IsIdle
	}
}

// recordCrashes counts the crashes of new replicas, because CrashCount stays at 1 for one that runs for long
// before it fails.
func (r *Restart) recordCrashes(unready []Replica) {
	for _, replica := range unready {
		runs := r.crashedRuns[replica.Name]
		if replica.CrashCount > 0 && len(runs) < crashLoopCount && !slices.Contains(runs, replica.Instance) {
			r.crashedRuns[replica.Name] = append(slices.Clip(runs), replica.Instance)
		}
	}
}

// hasFailedToStart reports whether a replica is in a crash loop, or was stopped for not becoming ready in time. In a
// rollout, a pod that cannot run at all has failed too, because the old pods serve and nothing is lost by giving up.
func (r *Restart) hasFailedToStart(replica Replica) bool {
	if r.AwaitsRollout && replica.FailsToStart && replica.CrashCount == 0 {
		return true
	}
	switch replica.Cause {
	case function.CauseStartTimeout:
		return true
	case function.CausePortClosed, function.CauseUnhealthy:
		return replica.CrashCount > 0
	default:
		return max(replica.CrashCount, len(r.crashedRuns[replica.Name])) >= crashLoopCount
	}
}

// recordProgress updates the status. It keeps a replica's failure while that replica makes its next attempt.
func (r *Restart) recordProgress(in Input, replicas classifiedReplicas) {
	s := &r.Status
	if in.HasOnlyOldReady {
		replicas.oldReady += replicas.newReady
		replicas.newReady = 0
	}
	if !s.Cause.IsFailure() || replicas.newReady > s.NewReady {
		s.Cause = ""
		s.Detail = in.ReplicaCreateError
	}
	s.Wanted = r.FinalReplicas
	s.NewReady = replicas.newReady
	s.OldReady = replicas.oldReady
	for _, replica := range replicas.unready {
		s.Detail = cmp.Or(s.Detail, replica.Name+": it is still starting")
		if replica.Failure != "" && (replica.Cause.IsFailure() || !s.Cause.IsFailure()) {
			s.Cause = replica.Cause
			s.Detail = replica.Name + ": " + replica.Failure
		}
	}
}

// endAsleep ends the restart of a function that has been scaled to zero for another reason, which has removed the old
// replicas too.
func (r *Restart) endAsleep() {
	last := r.Status
	r.Status = Status{State: Succeeded}
	if last.Cause.IsFailure() {
		r.fail(last.Cause, last.Detail)
	} else if !r.isSuspended && !r.startingSince.IsZero() { // as for a container that exits with 0
		r.fail(function.CauseOther, "a new replica exited or was stopped before it was ready")
	}
}

// failStart is fail for new replicas that do not start. In a rollout, it adds the ways out.
func (r *Restart) failStart(in Input, demand Demand, cause function.Cause, reasons ...string) {
	r.fail(cause, reasons...)
	if r.AwaitsRollout {
		r.Status.Detail += "; fix its rollout or run `kubectl rollout undo " + in.KubectlTarget + "`. Only if the new " +
			"pods need what the old ones hold, such as a volume, " + demand.HowToStopAll + ", which stops the old pods"
	}
}

// fail ends the restart. It joins the reasons, of which the last may be empty.
func (r *Restart) fail(cause function.Cause, reasons ...string) {
	r.Status.State = Failed
	r.Status.Cause = cause
	r.Status.Detail = strings.TrimSuffix(strings.Join(reasons, ": "), ": ")
}
