package dashboard

import (
	"context"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/projects"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/api/portview"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// queuePollInterval is the interval between requests to the queue, and queueTimeout is their timeout.
	queuePollInterval = 500 * time.Millisecond
	queueTimeout      = 2 * time.Second
	// maxQueueDataAge is how long a response of the queue is considered current.
	maxQueueDataAge = queuePollInterval + 2*queueTimeout
)

// Collector builds snapshots from the state of this edge, the other edges and the queue. Set the exported
// fields, then pass Collect and Poll to NewFeed.
type Collector struct {
	EdgeName, Version string
	StartedAt         time.Time // when this edge started
	Functions         *replica.Set
	FunctionTable     FunctionTable
	Edge              Edge
	Roster            Roster
	Waker             Waker
	Queue             Queue
	// Projects says which names the suggested commands must qualify. It may be nil.
	Projects *projects.Set
	// Viewer decides whether the results quote what replicas have printed. If it is nil, they do not.
	Viewer    *access.Principal
	Listeners Listeners
	// QueriesLoad makes a HealthChecker fetch only the load that its issues depend on, which leaves its summaries
	// incomplete.
	QueriesLoad bool

	sampledAt  time.Time // when callCounts was last updated
	callCounts map[string]*counterHistory

	peerLoads peerLoads

	mu             sync.Mutex // guards the fields below, which Poll writes
	queuePolledAt  time.Time  // when the last request to the queue ended
	backlogs       map[string]backlog
	queueLeader    string
	queueNodeCount int
	// queueStats is the latest result of Queue.DemandWithHealth, received at queueStatsAt.
	queueStats   *wire.DemandReport
	queueStatsAt time.Time
}

// backlog counts the async calls of one function by state.
type backlog struct {
	queued, deadLetters       uint64
	failingWebhooks           uint64
	running, awaitingCallback uint64    // awaitingCallback: the function responded with 202 and will report later
	oldestDueAt               time.Time // when the oldest deliverable call began to wait; zero if there is none
	stall                     health.Stall
	blocked                   uint64 // the part of queued that waits for ordering keys
	blockedKeys               []*wire.BlockedKey
}

// Collect takes a snapshot. It must be called from only one goroutine.
func (c *Collector) Collect(now time.Time) Snapshot {
	c.mu.Lock()
	backlogs, system := c.backlogs, System{
		QueueLeader:       c.queueLeader,
		QueueNodeCount:    c.queueNodeCount,
		QueuePollIsRecent: now.Sub(c.queuePolledAt) < maxQueueDataAge,
		PublicPort:        c.Listeners.Public.Port,
		PublicTLS:         c.Listeners.Public.TLS,
	}
	queueStats := c.queueStats
	if system.QueueLeader == "" || now.Sub(c.queueStatsAt) > maxQueueDataAge {
		queueStats = nil
	}
	c.mu.Unlock()
	if !system.QueuePollIsRecent { // stale, because polling stops while nobody views the dashboard
		backlogs = nil
	}
	otherEdges := c.Roster.Peers()
	system.EdgeName, system.Version, system.EdgeCount = c.EdgeName, c.Version, len(otherEdges)+1
	system.ScalerLeader = c.Edge.TableDigest().GetLeader()
	system.FunctionTableSynced = c.FunctionTable.Synced()
	system.AmbiguousNames = strings.Join(c.Projects.Suggester().AmbiguousNames, " ")
	functions := c.Functions.All()
	c.sampleCallCounts(functions, now)
	snapshot := Snapshot{NowUnixMs: now.UnixMilli(), System: system, Functions: make([]FunctionRow, 0, len(functions))}
	snapshot.Hosts = map[string]string{}
	snapshot.Addresses = map[string]statusview.Address{}
	healthInput := c.systemHealthInput(system, queueStats, now)
	healthInput.Functions = make([]health.Function, 0, len(functions))
	for _, f := range functions {
		row := DescribeFunction(f, c.Viewer)
		row.Reason = row.ReasonCode.Describe(row.Reason)
		if host := HostOf(f); host != "" {
			snapshot.Hosts[row.Name] = host
		}
		if address := c.Listeners.AddressOf(f); address != (statusview.Address{}) {
			snapshot.Addresses[row.Name] = address
		}
		totalLoad := c.localLoad(f, now)
		c.peerLoads.addLoadTo(&totalLoad, now, otherEdges, row.Name)
		row.InFlight = totalLoad.inFlight
		row.PendingRequests = totalLoad.pendingRequests
		row.Streams = totalLoad.streams
		row.Connections = totalLoad.connections
		row.CallsPerSecond = roundToTenths(totalLoad.callsPerSecond)
		row.ErrorsPerSecond = roundToTenths(totalLoad.errorsPerSecond)
		asyncCalls := backlogs[row.Name]
		row.QueuedCalls = asyncCalls.queued
		row.BlockedCalls = asyncCalls.blocked
		row.DeadLetters = asyncCalls.deadLetters
		row.OldestDueAtUnixMs = unixMilliOrZero(asyncCalls.oldestDueAt)
		switch {
		case row.State == Starting:
			row.TypicalStartMs = c.Waker.TypicalStartDuration(f).Round(100 * time.Millisecond).Milliseconds()
		case row.State == Ready && row.IsIdle && !totalLoad.isIncomplete &&
			totalLoad.inFlight+totalLoad.pendingRequests == 0 && row.CallsPerSecond == 0 && row.QueuedCalls == 0:
			row.SleepsAtUnixMs = unixMilliOrZero(predictSleepTime(f, totalLoad.lastActiveAt, now))
		}
		snapshot.Functions = append(snapshot.Functions, row)
		input := c.functionHealthInput(f, &totalLoad, asyncCalls, queueStats != nil)
		input.DependencyIsStarting = input.WaitsForDependency &&
			(f.AwaitsStartingFollowers() || c.hasStartingDependency(f, map[string]bool{}))
		healthInput.Functions = append(healthInput.Functions, input)
	}
	snapshot.Followers = c.Functions.Followers()
	snapshot.addHealthIssues(healthInput, now)
	snapshot.Notes = append(health.DescribeScarceKeys(queueStats.GetLimits()),
		health.DescribeUnreadStreams(queueStats.GetUnreadStreams(), healthInput.Suggest)...)
	return snapshot
}

// Poll keeps the data from the queue and the other edges up to date until ctx is done. Run it while someone
// views the dashboard.
func (c *Collector) Poll(ctx context.Context) {
	c.peerLoads.reset()
	defer c.Edge.SubscribeLoadReports(func(m *wire.LoadReport) { c.peerLoads.applyReport(time.Now(), m) })()
	for {
		if c.peerLoads.lacksFullReport(c.Roster.Peers()) {
			c.Edge.RequestLoadReports()
		}
		c.pollQueue(ctx)
		if !notify.Sleep(ctx, queuePollInterval) {
			return
		}
	}
}

func (c *Collector) pollQueue(parent context.Context) {
	ctx, cancel := context.WithTimeout(parent, queueTimeout)
	defer cancel()
	cluster, err := c.Queue.Cluster(ctx)
	if err != nil {
		cluster = &wire.ClusterResponse{}
	}
	var queueStats *wire.DemandReport
	if cluster.GetLeader() != "" {
		queueStats, err = c.Queue.DemandWithHealth(ctx)
	}
	if parent.Err() != nil { // polling was stopped, so an error does not mean that the queue is down
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queuePolledAt, c.queueLeader = time.Now(), cluster.GetLeader()
	if err != nil { // the nodes also name a leader that is elected, but does not serve
		c.queueLeader = ""
	}
	if n := len(cluster.GetMembers()); n > 0 {
		c.queueNodeCount = n
	}
	if err == nil && queueStats != nil { // keep the previous counts while the queue is unreachable
		c.backlogs = toBacklogs(queueStats, c.backlogs, c.queuePolledAt)
		c.queueStats = queueStats
		c.queueStatsAt = c.queuePolledAt
	}
}

// toBacklogs converts the queue's statistics to backlogs by function name. Calls that wait for a retry or a
// delay (GetWaiting) are counted as queued. It keeps the previous oldestDueAt if the new value is nearly the
// same, so that the displayed time does not jitter.
func toBacklogs(queueStats *wire.DemandReport, previousBacklogs map[string]backlog, now time.Time) map[string]backlog {
	const tolerance = 2 * time.Second // allows for varying network latency
	functions := make(map[string]backlog, len(queueStats.GetFunctions()))
	for _, stats := range queueStats.GetFunctions() {
		asyncCalls := backlog{queued: stats.GetQueued() + stats.GetWaiting(), deadLetters: stats.GetDead()}
		asyncCalls.running, asyncCalls.awaitingCallback = stats.GetRunning(), stats.GetAwaiting()
		asyncCalls.failingWebhooks = stats.GetFailingWebhooks()
		asyncCalls.blocked = stats.GetBlocked()
		asyncCalls.blockedKeys = stats.GetBlockedKeys()
		if ms := stats.GetOldestMs(); ms > 0 {
			asyncCalls.oldestDueAt = now.Add(-time.Duration(ms) * time.Millisecond)
			if previousDueAt := previousBacklogs[stats.GetFunction()].oldestDueAt; asyncCalls.oldestDueAt.Sub(
				previousDueAt).Abs() < tolerance {
				asyncCalls.oldestDueAt = previousDueAt
			}
		}
		if stall := stats.GetStall(); stall != nil {
			asyncCalls.stall = health.Stall{
				Since:          now.Add(-time.Duration(stall.GetDurationMs()) * time.Millisecond),
				ObservedAt:     now,
				Cause:          stall.GetCause(),
				LastError:      stall.GetLastError(),
				AttemptTimeout: time.Duration(stall.GetAttemptTimeoutMs()) * time.Millisecond,
			}
		}
		functions[stats.GetFunction()] = asyncCalls
	}
	return functions
}

// DescribeFunction returns the parts of a dashboard row that follow from the function table: the function's
// state, the reason for it, and the replica counts. In the function's record, Problems are errors in its
// annotations, and Obstacles are the reasons why no replica accepts calls.
func DescribeFunction(f *replica.Function, viewer *access.Principal) FunctionRow {
	record := f.DetailedRecord().For(viewer)
	row := FunctionRow{Name: f.Name(), Reason: record.GetReason(), Paused: f.Paused(), Stopped: f.Stopped()}
	row.ReasonCode = record.Code()
	row.LastFailedStart = record.GetLastFailedStart().View()
	row.Unreachable = record.GetUnreachableReason()
	row.TCPOnly = f.IsTCPOnly()
	if row.TCPOnly {
		row.Ports = portview.Join(portview.FromGrants(record.GetPorts()))
	}
	if warnings := record.GetWarnings(); len(warnings) > 0 {
		row.Warning = warnings[0]
	}
	ready, desired := replica.ListedCounts(record)
	row.ReadyReplicas = int32(ready)
	row.DesiredReplicas = int32(desired)
	var starting, draining int
	isCrashing := false
	for _, r := range record.GetReplicas() {
		switch r.GetState() {
		case wire.ReplicaState_REPLICA_STATE_DRAINING:
			draining++
		case wire.ReplicaState_REPLICA_STATE_PENDING, wire.ReplicaState_REPLICA_STATE_STARTING:
			starting++
			condition := r.Condition()
			isCrashing = isCrashing || (condition.IsBackingOff() && condition.Cause != function.CauseStartTimeout)
		}
	}
	switch {
	case len(record.GetProblems()) > 0:
		row.State, row.Reason = Broken, strings.Join(record.GetProblems(), "; ")
		row.ReasonCode = function.CodeInvalid
	case row.ReadyReplicas > 0:
		row.State = Ready
	case isCrashing:
		row.State = Crashing
	case row.DesiredReplicas > 0 || starting > 0:
		row.State = Starting
	case draining > 0:
		row.State = Draining
	default:
		row.State = Asleep
	}
	if row.State == Crashing || row.State == Starting {
		if details := notReadyReasons(record); len(details) > 0 {
			row.Reason = details[0]
			row.ReasonCode = function.CodeStarting
		}
	}
	row.IsIdle = row.ReasonCode == function.CodeIdle
	return row
}

// predictSleepTime returns when the function will scale to zero if it gets no more calls, or the zero time if
// that is unknown.
func predictSleepTime(f *replica.Function, lastActiveAt, now time.Time) time.Time {
	if lastActiveAt.IsZero() || f.Spec().At(now).ReplicasMin > 0 {
		return time.Time{}
	}
	sleepsAt := lastActiveAt.Add(f.Spec().IdleTimeout(now)).Round(time.Second)
	if sleepsAt.Before(now) {
		return time.Time{}
	}
	return sleepsAt
}

// localLoad returns the load of a function on this edge. Its in-flight count is the sum of sync calls and of
// deliveries, which are attempts of async calls and events.
func (c *Collector) localLoad(f *replica.Function, now time.Time) (total loadTotal) {
	counts := f.Load().Counts()
	total.inFlight = counts.SyncCalls + counts.Deliveries
	total.pendingRequests = counts.Pending
	total.streams, total.connections = counts.Streams, f.Load().Connections()
	total.recentCalls, total.pendingSince = f.Outcomes.Snapshot(now), f.Load().PendingSince()
	if history := c.callCounts[f.Name()]; history != nil {
		total.callsPerSecond, total.errorsPerSecond = history.ratesPerSecond()
	}
	if idleDuration, ok := f.Load().IdleFor(); ok {
		total.lastActiveAt = now.Add(-idleDuration)
	}
	return total
}

// sampleCallCounts records each function's call counters, at most once per sampleInterval.
func (c *Collector) sampleCallCounts(functions []*replica.Function, now time.Time) {
	switch age := now.Sub(c.sampledAt); {
	case age < sampleInterval:
		return
	case age > rateWindowSamples*sampleInterval: // the samples are stale
		c.callCounts = make(map[string]*counterHistory, len(functions))
	}
	c.sampledAt = now
	for _, f := range functions {
		n, failed := f.Calls.Totals()
		history := c.callCounts[f.Name()]
		if history == nil {
			history = &counterHistory{}
			c.callCounts[f.Name()] = history
		}
		history.add(counterSample{timestamp: time.Duration(now.UnixNano()), finishedCalls: n, failedCalls: failed})
	}
}

// roundToTenths rounds to one decimal.
func roundToTenths(n float64) float64 { return math.Round(n*10) / 10 }
