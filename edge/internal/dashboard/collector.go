package dashboard

import (
	"context"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/notify"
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
	Edge, Version string
	StartedAt     time.Time // when this edge started
	Functions     *replica.Set
	Synced        func() bool
	// Digest returns the function table's digest, which names the leading scaler.
	Digest func() *wire.TableDigest
	// OtherEdges returns the incarnation IDs of the other edges.
	OtherEdges func() []string
	// SubscribeLoads passes the edges' load reports to handle until stop is called. RequestLoads asks the
	// other edges to send a full report.
	SubscribeLoads func(handle func(*wire.LoadReport)) (stop func())
	RequestLoads   func()
	// TypicalStart returns a function's usual cold start time, or 0 if unknown.
	TypicalStart func(*replica.Function) time.Duration
	// Demand and Cluster query the queue. The demand report must include dead letters and the age of waiting
	// calls.
	Demand  func(context.Context) (*wire.DemandReport, error)
	Cluster func(context.Context) (*wire.ClusterResponse, error)

	sampledAt  time.Time // when callCounts was last updated
	callCounts map[string]*counterHistory

	peers peerLoads

	mu          sync.Mutex // guards the fields below, which Poll writes
	polledAt    time.Time  // when the last request to the queue ended
	backlogs    map[string]backlog
	queueLeader string
	queueNodes  int
	// demand is the latest report from the queue's leader, received at demandAt.
	demand   *wire.DemandReport
	demandAt time.Time
}

// backlog counts the async calls of one function by state.
type backlog struct {
	queued, dead      uint64
	running, awaiting uint64    // awaiting calls wait for their callback
	oldestDue         time.Time // when the oldest deliverable call began to wait; zero if there is none
}

// Collect takes a snapshot. It must be called from only one goroutine.
func (co *Collector) Collect(now time.Time) Snapshot {
	co.mu.Lock()
	backlogs, system := co.backlogs, System{
		QueueLeader: co.queueLeader, QueueNodes: co.queueNodes, QueuePolled: now.Sub(co.polledAt) < maxQueueDataAge,
	}
	demand := co.demand
	if system.QueueLeader == "" || now.Sub(co.demandAt) > maxQueueDataAge {
		demand = nil
	}
	co.mu.Unlock()
	if !system.QueuePolled { // the data is left over from earlier viewers
		backlogs = nil
	}
	others := co.OtherEdges()
	system.Edge, system.Version, system.Edges = co.Edge, co.Version, len(others)+1
	system.ScalerLeader, system.Synced = co.Digest().GetLeader(), co.Synced()
	all := co.Functions.All()
	co.sampleCallCounts(all, now)
	snapshot := Snapshot{Now: now.UnixMilli(), System: system, Functions: make([]Function, 0, len(all))}
	input := co.systemHealthInput(system, demand, now)
	input.Functions = make([]health.Function, 0, len(all))
	for _, f := range all {
		row := Describe(f)
		total := co.localLoad(f, now)
		co.peers.addTo(&total, now, others, row.Name)
		row.InFlight, row.Pending = total.inFlight, total.pending
		row.Calls, row.Errors = roundToTenths(total.calls), roundToTenths(total.errors)
		w := backlogs[row.Name]
		row.Queued, row.DeadLetters, row.OldestDueAt = w.queued, w.dead, unixMilliOrZero(w.oldestDue)
		switch {
		case row.State == Starting:
			row.TypicalStartMs = co.TypicalStart(f).Round(100 * time.Millisecond).Milliseconds()
		case row.State == Ready && row.Idle && !total.incomplete &&
			total.inFlight+total.pending == 0 && row.Calls == 0 && row.Queued == 0:
			row.SleepsAt = unixMilliOrZero(predictSleep(f, total.lastActive, now))
		}
		snapshot.Functions = append(snapshot.Functions, row)
		input.Functions = append(input.Functions, functionHealthInput(f, &total, w, demand != nil))
	}
	snapshot.addIssues(input, now)
	return snapshot
}

// Poll keeps the data from the queue and the other edges up to date until ctx is done. Run it while there are
// viewers.
func (co *Collector) Poll(ctx context.Context) {
	co.peers.reset()
	defer co.SubscribeLoads(func(m *wire.LoadReport) { co.peers.applyReport(time.Now(), m) })()
	for {
		if co.peers.lacksFullReport(co.OtherEdges()) {
			co.RequestLoads()
		}
		co.pollQueue(ctx)
		if !notify.Pause(ctx, queuePollInterval) {
			return
		}
	}
}

func (co *Collector) pollQueue(parent context.Context) {
	ctx, cancel := context.WithTimeout(parent, queueTimeout)
	defer cancel()
	cluster, err := co.Cluster(ctx)
	if err != nil {
		cluster = &wire.ClusterResponse{}
	}
	var demand *wire.DemandReport
	if cluster.GetLeader() != "" {
		demand, err = co.Demand(ctx)
	}
	if parent.Err() != nil { // the last viewer has left, which says nothing about the queue
		return
	}
	co.mu.Lock()
	defer co.mu.Unlock()
	co.polledAt, co.queueLeader = time.Now(), cluster.GetLeader()
	if n := len(cluster.GetMembers()); n > 0 {
		co.queueNodes = n
	}
	if err == nil && demand != nil { // keep the previous counts while the queue is unreachable
		co.backlogs = toBacklogs(demand, co.backlogs, co.polledAt)
		co.demand, co.demandAt = demand, co.polledAt
	}
}

// toBacklogs converts a demand report to backlogs by function. It keeps the previous oldestDue if the new one
// is nearly the same, so that the value does not jitter.
func toBacklogs(demand *wire.DemandReport, previous map[string]backlog, now time.Time) map[string]backlog {
	const tolerance = 2 * time.Second // allows for varying network latency
	all := make(map[string]backlog, len(demand.GetFunctions()))
	for _, d := range demand.GetFunctions() {
		w := backlog{queued: d.GetQueued() + d.GetWaiting(), dead: d.GetDead()}
		w.running, w.awaiting = d.GetRunning(), d.GetAwaiting()
		if ms := d.GetOldestMs(); ms > 0 {
			w.oldestDue = now.Add(-time.Duration(ms) * time.Millisecond)
			if old := previous[d.GetFunction()].oldestDue; w.oldestDue.Sub(old).Abs() < tolerance {
				w.oldestDue = old
			}
		}
		all[d.GetFunction()] = w
	}
	return all
}

// Describe returns the parts of a function's row that follow from its record: its state, the reason, and its
// replica counts.
func Describe(f *replica.Function) Function {
	record := f.Record()
	row := Function{Name: f.Name(), Wanted: record.GetWanted(), Reason: record.GetReason(), Paused: f.Paused()}
	var starting, draining int
	crashes := slices.ContainsFunc(record.GetObstacles(), replica.IsCrashDetail)
	for _, r := range record.GetReplicas() {
		switch r.GetState() {
		case wire.ReplicaState_REPLICA_STATE_READY:
			row.Running++
		case wire.ReplicaState_REPLICA_STATE_DRAINING:
			draining++
		case wire.ReplicaState_REPLICA_STATE_PENDING, wire.ReplicaState_REPLICA_STATE_STARTING:
			starting++
			crashes = crashes || replica.IsCrashDetail(r.GetDetail())
		}
	}
	switch {
	case len(record.GetProblems()) > 0:
		row.State, row.Reason = Broken, strings.Join(record.GetProblems(), "; ")
	case row.Running > 0:
		row.State = Ready
	case crashes:
		row.State = Crashing
	case row.Wanted > 0 || starting > 0:
		row.State = Starting
	case draining > 0:
		row.State = Draining
	default:
		row.State = Asleep
	}
	if row.State == Crashing || row.State == Starting {
		if details := startObstacles(record); len(details) > 0 {
			row.Reason = details[0]
		}
	}
	row.Idle = isIdle(record) && row.Reason == record.GetReason()
	return row
}

// isIdle reports whether only the idle timeout keeps a function awake. Scalers of release 175a176 do not set
// the Idle field, but always send the reason below. Newer scalers may reword it.
func isIdle(record *wire.FunctionRecord) bool {
	return record.GetIdle() || record.GetReason() == "it was active within its idle time"
}

// predictSleep returns when the function will scale to zero if it gets no more calls, or the zero time if
// that is unknown.
func predictSleep(f *replica.Function, lastActive, now time.Time) time.Time {
	if lastActive.IsZero() || f.Spec().ReplicasMin > 0 {
		return time.Time{}
	}
	at := lastActive.Add(f.Spec().IdleTimeout(now)).Round(time.Second)
	if at.Before(now) {
		return time.Time{}
	}
	return at
}

// localLoad returns the load of a function on this edge.
func (co *Collector) localLoad(f *replica.Function, now time.Time) (s loadTotal) {
	figures := f.Load().Counts()
	s.inFlight, s.pending = figures.InFlight+figures.Deliveries, figures.Pending
	s.outcomes, s.pendingSince = f.Outcomes.Snapshot(now), f.Load().PendingSince()
	if c := co.callCounts[f.Name()]; c != nil {
		s.calls, s.errors = c.rate()
	}
	if since, ok := f.Load().IdleFor(); ok {
		s.lastActive = now.Add(-since)
	}
	return s
}

// sampleCallCounts records each function's call counters, at most once per sampleInterval.
func (co *Collector) sampleCallCounts(all []*replica.Function, now time.Time) {
	switch age := now.Sub(co.sampledAt); {
	case age < sampleInterval:
		return
	case age > rateWindowSamples*sampleInterval: // the samples are stale
		co.callCounts = make(map[string]*counterHistory, len(all))
	}
	co.sampledAt = now
	for _, f := range all {
		n, failed := f.Calls.Totals()
		c := co.callCounts[f.Name()]
		if c == nil {
			c = &counterHistory{}
			co.callCounts[f.Name()] = c
		}
		c.add(counterSample{at: time.Duration(now.UnixNano()), ended: n, failed: failed})
	}
}

// roundToTenths rounds to one decimal.
func roundToTenths(n float64) float64 { return math.Round(n*10) / 10 }
