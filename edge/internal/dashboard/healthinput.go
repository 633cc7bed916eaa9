package dashboard

import (
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// scalerDiscoveryTimeout is how long a newly started edge waits to hear from the leading scaler before it
// reports that there is none. That scaler broadcasts a digest of the function table every wire.DigestInterval.
const scalerDiscoveryTimeout = 3 * wire.DigestInterval

// systemHealthInput returns the system-wide input for health.Find. queueStats is nil if the queue has not
// responded recently.
func (c *Collector) systemHealthInput(system System, queueStats *wire.DemandReport, now time.Time) health.Input {
	input := health.Input{
		FunctionTableNotSynced: !system.FunctionTableSynced,
		NoQueueLeader:          system.QueuePollIsRecent && system.QueueLeader == "",
		NoLeadingScaler:        system.ScalerLeader == "" && now.Sub(c.StartedAt) > scalerDiscoveryTimeout,
		// These functions have waiting calls, but their namespace is not one that the scaler watches.
		UnwatchedFunctions: queueStats.GetUnwatched(),
		HelperFailures:     c.Edge.TableDigest().GetHelperFailures(),
		PlatformFailure:    c.Edge.TableDigest().GetPlatformFailure(),
		Schedules:          queueStats.GetSchedules(),
		Limits:             queueStats.GetLimits(),
		QueueHearsScaler:   queueStats.GetHasLeadingScaler(),
		Suggest:            c.Projects.Suggester(),
	}
	for _, m := range queueStats.GetMembers() {
		input.QueueNodes = append(input.QueueNodes, health.Node{
			Name:             m.GetName(),
			IsVoter:          m.GetVoter(),
			TimeSinceContact: time.Duration(m.GetSilentMs()) * time.Millisecond,
			ClockSkew:        time.Duration(m.GetClockSkewMs()) * time.Millisecond,
		})
	}
	if store := queueStats.GetFullDataStore(); store != nil {
		input.FullStore = &health.FullStore{
			CapacityBytes: store.GetCapacityBytes(),
			LimitedByDisk: store.GetLimitedByDisk(),
			RefusesWrites: store.GetRefusing(),
		}
	}
	for _, p := range queueStats.GetStreamProblems() {
		input.StreamProblems = append(input.StreamProblems, health.StreamProblem{
			Stream:           p.GetStream(),
			Function:         p.GetFunction(),
			Refusal:          p.GetRefusal(),
			Limit:            p.GetLimit(),
			BlocksPublishers: p.GetExpiredAgoMs() == streams.NeverExpiredMs,
			SinceLastExpiry:  time.Duration(p.GetExpiredAgoMs()) * time.Millisecond,
		})
	}
	return input
}

// functionHealthInput returns one function's input for health.Find.
func (c *Collector) functionHealthInput(
	f *replica.Function, totalLoad *loadTotal, asyncCalls backlog, backlogIsCurrent bool,
) health.Function {
	record := f.DetailedRecord().For(c.Viewer)
	history := f.StartHistory()
	input := health.Function{
		Name:               f.Name(),
		AnnotationErrors:   strings.Join(record.GetProblems(), "; "),
		CrashMessage:       history.CrashDetail.For(c.Viewer),
		StartingSince:      history.StartingSince,
		TypicalStartTime:   history.TypicalStartDuration,
		ReadySince:         history.ReadySince,
		StartWasObserved:   history.SawBecomeReady,
		RecentCalls:        totalLoad.recentCalls,
		PendingSince:       totalLoad.pendingSince,
		RunningAsyncCalls:  asyncCalls.running,
		AwaitingCallback:   asyncCalls.awaitingCallback,
		DeadLetters:        asyncCalls.deadLetters,
		FailingWebhooks:    asyncCalls.failingWebhooks,
		StartTimedOut:      history.CrashCause == function.CauseStartTimeout,
		GroupHolder:        f.GroupHolder(),
		StoppedBy:          record.GetStoppedBy(),
		IsDraining:         len(f.DrainingReplicas()) > 0,
		LongestDrain:       f.LongestDrain(),
		WaitsForDependency: record.WaitsForDependency(),
		IsScaledExternally: record.Code() == function.CodeScaledExternally,
		CannotScaleDown:    record.GetNoScaleDownReason() != "",
	}
	if start := record.GetLastFailedStart().View(); input.StartTimedOut && start.Cause == function.CauseStartTimeout {
		input.CrashMessage = start.Detail // which does not announce the next restart
	}
	if reasons := notReadyReasons(record); len(reasons) > 0 {
		input.NotReadyReason = reasons[0]
	}
	if backlogIsCurrent && f.PausedBy() == "" {
		input.Stall = asyncCalls.stall
		input.BlockedKeys = asyncCalls.blockedKeys
	}
	switch {
	case !history.StartingSince.IsZero() && len(f.UsableReplicas()) > 0:
		input.StartingSince = time.Time{} // a replica may serve sync calls before the orchestrator reports it ready
		input.Stall = health.Stall{}
	case f.PausedBy() != "": // no issue: the async calls of a paused function are meant to wait
	case backlogIsCurrent && !totalLoad.isIncomplete:
		// Set only with complete data. Otherwise a moving queue could be mistaken for a stuck one.
		input.OldestAsyncDueAt = asyncCalls.oldestDueAt
	}
	return input
}

// hasStartingDependency reports whether a function that f depends on, directly or not, is being started.
func (c *Collector) hasStartingDependency(f *replica.Function, isVisited map[string]bool) bool {
	isVisited[f.Name()] = true
	return slices.ContainsFunc(f.Spec().DependsOn, func(name string) bool {
		dependency, ok := c.Functions.Get(name)
		return ok && !isVisited[name] && (dependency.Record().IsComingUp() || c.hasStartingDependency(dependency, isVisited))
	})
}

// notReadyReasons returns the reasons why a function's replicas are not ready: the orchestrator's message for
// each starting replica, the scaler's diagnoses (Obstacles), and the dependencies that are not ready
// (Awaited).
func notReadyReasons(record *wire.FunctionRecord) (reasons []string) {
	for _, r := range record.GetReplicas() {
		switch r.GetState() {
		case wire.ReplicaState_REPLICA_STATE_PENDING, wire.ReplicaState_REPLICA_STATE_STARTING:
			if detail := r.GetDetail(); detail != "" {
				reasons = append(reasons, detail)
			}
		}
	}
	reasons = append(reasons, record.GetObstacles()...)
	if unreadyDependencies := record.GetAwaited(); len(unreadyDependencies) > 0 {
		reasons = append(reasons, "it waits for "+strings.Join(unreadyDependencies, ", "))
	}
	return reasons
}

// addHealthIssues runs the health checks and adds their results to the snapshot.
func (s *Snapshot) addHealthIssues(input health.Input, now time.Time) {
	s.healthInput = input
	s.allIssues = health.Find(input, now)
	s.Issues = health.Summarize(s.allIssues)
	worstIssues := health.WorstByFunction(s.allIssues)
	for i := range s.Functions {
		row := &s.Functions[i]
		if issue, ok := worstIssues[row.Name]; ok {
			row.IssueKind = issue.Kind
			row.IssueText = issue.Text
		}
	}
}
