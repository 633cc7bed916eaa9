// Package metrics exports the state of a queue node to Prometheus. The counters of all calls are read from
// the state machine in one step, together with the Raft index of that state, so they are consistent with each
// other.
package metrics

import (
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/slimfaas/slimfaas/queue/internal/dispatch"
	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/naming"
	"github.com/slimfaas/slimfaas/queue/internal/overdue"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/job"
)

// Node is the part of the Raft node that the Collector reads.
type Node interface {
	// View calls read with the state machine, which does not change meanwhile.
	View(read func(*fsm.Machine))
	IsLeader() bool
	// Leader returns the name of the current leader, or "" if none is known.
	Leader() string
	Term() uint64
	// CommitIndex returns the Raft commit index.
	CommitIndex() uint64
	// ClockSkews returns the offset of each other node's clock from this node's, by node name.
	ClockSkews() map[string]time.Duration
	// SkewedClocks returns the members whose clocks are too far off for them to become the leader, each with
	// its distance from a trusted clock. Unlike ClockSkews, it may include this node.
	SkewedClocks() map[string]time.Duration
	Name() string
	Members() []raftnode.Member
	// DiskStatus returns the usage, level and effective limits of the data disk.
	DiskStatus() disk.Status
	// WriteStallDuration returns the duration of a disk write that is taking too long, or 0 if there is none.
	WriteStallDuration() time.Duration
	// VotingStatus reports whether this node takes part in elections. For that it must be a Raft voter, and
	// have passed admission, the check that its data directory is complete. admissionState names how far
	// admission has got.
	VotingStatus() (isVoting bool, admissionState string)
	// StateFileSize returns the size of the state file and the free space within it, in bytes.
	StateFileSize() (file, free int64)
	// PayloadBytesInLog returns the size of the payloads that are stored only in the Raft log, in bytes.
	PayloadBytesInLog() int64
	// DamagedPayloads returns how many payloads the node has repaired, and how many it has declared lost.
	DamagedPayloads() (repaired, lost uint64)
}

// Sources are the components from which a Collector reads.
type Sources struct {
	Node       Node
	Dispatcher interface {
		Stats() dispatch.Stats
		// LongestWaits returns how long the oldest call of each function has been ready for an attempt
		// without getting one. It returns nil on a follower.
		LongestWaits(m *fsm.Machine, now time.Time) map[string]time.Duration
	}
	RaftLog interface{ LogStats() logstore.LogStats }
	// BusServer is this node's embedded server for the message bus.
	BusServer interface {
		// ConnectedPeerNames returns the names of the other nodes to which this node's bus server is connected.
		ConnectedPeerNames() []string
		ClientCount() int
		SlowConsumerCount() int64
	}
	// BusClient is this node's bus client. Overruns counts how often it was too slow to read its messages.
	BusClient interface{ Overruns() uint64 }
	Table     Table
	// Names translates the names under which calls are stored to those that operators see.
	Names *naming.Resolver
	// ScheduleStatuses returns the verdict on each schedule. It is called only on the leader.
	ScheduleStatuses func(now time.Time) (ofJobs, ofFunctions []overdue.Status)
}

// Table is the function table.
type Table interface {
	// Synced reports whether this node has received the complete table.
	Synced() bool
	All() []*functiontable.Entry
}

// Collector is a prometheus.Collector that reads its Sources at each scrape, and keeps no counters of its
// own.
type Collector struct{ sources Sources }

var _ prometheus.Collector = Collector{}

// New returns a Collector.
func New(s Sources) Collector { return Collector{s} }

func newFunctionDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, []string{"function"}, nil)
}

func newDesc(name, help string) *prometheus.Desc { return prometheus.NewDesc(name, help, nil, nil) }

// Metric descriptors. A dead call (a dead letter) has failed permanently, and a redriven one was put back
// into the queue by an operator. The call metrics of each function satisfy this equation, at the Raft index
// that slimfaas_queue_applied_index reports:
// accepted + redriven = succeeded + dead + cancelled + queued + running + waiting.
var (
	callsAccepted = newFunctionDesc("slimfaas_async_accepted_total", "Async calls accepted.")
	callsRedriven = newFunctionDesc("slimfaas_async_redriven_total",
		"Dead letters that were enqueued again (redriven).")
	callsSucceeded    = newFunctionDesc("slimfaas_async_succeeded_total", "Async calls that succeeded.")
	callsDeadLettered = newFunctionDesc("slimfaas_async_dead_total",
		"Async calls that failed permanently and became dead letters.")
	callsCancelled = newFunctionDesc("slimfaas_async_cancelled_total", "Async calls that were cancelled.")
	callsQueued    = newFunctionDesc("slimfaas_async_queued",
		"Async calls waiting for their first attempt, except delayed ones.")
	callsRunning = newFunctionDesc("slimfaas_async_running",
		"Async calls with an attempt in progress, including those waiting for a callback.")
	callsWaitingForRetry = newFunctionDesc("slimfaas_async_waiting", "Async calls that are delayed or wait for a retry.")

	oldestDueCallSeconds = newFunctionDesc("slimfaas_async_oldest_due_seconds",
		"Seconds for which the oldest due async call has waited for an attempt, or 0 if none is waiting. Reported only by "+
			"the queue's leader.")

	// The next four metrics keep the names that they have in SlimFaas for .NET.
	deadLetters = newFunctionDesc("slimfaas_dead_letters", "Dead letters currently stored.")
	readyItems  = newFunctionDesc("slimfaas_function_queue_ready_items",
		"Async calls and stream messages waiting for their first attempt, except delayed calls.")
	inFlightItems = newFunctionDesc("slimfaas_function_queue_in_flight_items",
		"Async calls with an attempt in progress, including those waiting for a callback.")
	retryItems = newFunctionDesc("slimfaas_function_queue_retry_pending_items",
		"Async calls that are delayed or wait for a retry.")

	appliedIndex = newDesc("slimfaas_queue_applied_index",
		"Index of the last Raft log entry applied on this node. The async call metrics are as of this index.")
	// Different hashes at the same applied index mean that two nodes have diverged. Only 52 bits are
	// exported, so that the value is exact as a float64.
	stateHash = newDesc("slimfaas_queue_state_hash",
		"Hash of the replicated state at the applied index. Nodes at the same index have the same hash.")
	stateBytes = newDesc("slimfaas_queue_state_file_bytes",
		"Size of the state file, in bytes. It does not shrink while the node is running.")
	logPayloadBytes = newDesc("slimfaas_queue_log_payload_bytes",
		"Bytes of async call payloads stored only in the Raft log, which is retained for them.")
	damagedPayloads = prometheus.NewDesc("slimfaas_queue_damaged_payloads_total",
		"Damaged payloads that this node found on its disk, by outcome: repaired from a peer, or lost.",
		[]string{"outcome"}, nil)
	stateFreeBytes = newDesc("slimfaas_queue_state_file_free_bytes", "Reusable free space in the state file, in bytes.")
	callsInMemory  = prometheus.NewDesc("slimfaas_queue_calls",
		"Async calls held in this node's memory, by kind (unfinished or finished).", []string{"kind"}, nil)
	idempotencyKeys = newDesc("slimfaas_queue_idempotency_keys", "Idempotency keys retained for async calls.")
	uploads         = newDesc("slimfaas_queue_uploads", "Body uploads in progress whose async calls are not accepted yet.")
	uploadBytes     = newDesc("slimfaas_queue_upload_bytes", "Total size of the body uploads in progress, in bytes.")
	sessions        = newDesc("slimfaas_queue_sessions", "Active edge and scaler sessions.")

	logAppends = newDesc("slimfaas_raft_log_appends_total",
		"Write batches committed to this node's Raft log, each with one or more entries.")
	logFsyncs  = newDesc("slimfaas_raft_log_fsyncs_total", "Fsyncs of this node's Raft log.")
	logEntries = newDesc("slimfaas_raft_log_entries_total", "Entries this node wrote to its Raft log.")
	logBytes   = newDesc("slimfaas_raft_log_bytes_total", "Bytes of commands this node wrote to its Raft log.")
	logSeconds = newDesc("slimfaas_raft_log_append_seconds_total",
		"Seconds this node spent committing to its Raft log, including fsyncs.")

	isLeader    = newDesc("slimfaas_queue_leader", "1 if this node is the Raft leader, otherwise 0.")
	term        = newDesc("slimfaas_queue_term", "Current Raft term.")
	commitIndex = newDesc("slimfaas_queue_commit_index",
		"Highest Raft log index that this node knows to be committed.")
	concurrencySlotsInUse = newDesc("slimfaas_queue_run_slots", "Concurrency slots in use. Always 0 on a follower.")
	// A first attempt may be granted in the same log entry that accepts the call.
	pendingGrants = newDesc("slimfaas_queue_grants_proposed",
		"Attempt grants proposed to the Raft log and not yet committed.")
	attemptsGrantedOnAccept = newDesc("slimfaas_queue_direct_tries_total",
		"Async calls that this node, as leader, committed together with their first attempt, using two log operations "+
			"instead of three.")
	edgeStreams         = newDesc("slimfaas_queue_edge_streams", "Edges with an open delivery stream to this node.")
	functionTableSynced = newDesc("slimfaas_queue_table_synced",
		"1 once this node has loaded the complete function table. No async calls are delivered until then.")

	clockSkew = prometheus.NewDesc("slimfaas_queue_clock_skew_seconds",
		"Seconds by which the peer's wall clock is ahead of this node's.", []string{"peer"}, nil)

	clockWithinTolerance = prometheus.NewDesc("slimfaas_queue_clock_trusted",
		"1 if this node's clock is close enough to the other nodes' clocks for it to be leader.", nil, nil)

	diskUsedRatio = newDesc("slimfaas_queue_disk_used_ratio",
		"Fraction of the data directory's disk that is in use, from 0 to 1.")
	diskPressureLevel = newDesc("slimfaas_queue_disk_level",
		"Disk pressure level: 0 is normal, 1 rejects new calls, 2 transfers leadership, "+
			"3 stops a follower that the majority does not need.")
	diskFreeBytes = newDesc("slimfaas_queue_disk_free_bytes",
		"Free space on the data directory's disk, in bytes.")
	diskRejectRatio = newDesc("slimfaas_queue_disk_reject_ratio",
		"Effective disk usage at which the node rejects new calls, from 0 to 1.")
	diskShortfallBytes = newDesc("slimfaas_queue_disk_shortfall_bytes",
		"Disk space to free before the node accepts calls again, in bytes, or 0 at the normal level.")
	diskBallastBytes = newDesc("slimfaas_queue_disk_ballast_bytes",
		"Disk space reserved to be freed when the disk fills up, in bytes.")
	writeStallSeconds = newDesc("slimfaas_queue_write_hanging_seconds",
		"Duration of a currently stalled write to the data directory, in seconds, or 0 if there is none.")
	takesPartInElections = newDesc("slimfaas_queue_votes", "1 if this node votes in elections, otherwise 0.")
	memberCount          = newDesc("slimfaas_queue_members", "Members of this node's cluster, whether they are up or not.")

	busPeers         = newDesc("slimfaas_bus_peers", "Queue nodes with an open message bus route to this node.")
	busClients       = newDesc("slimfaas_bus_clients", "Open client connections to this node's message bus.")
	busSlowConsumers = newDesc("slimfaas_bus_slow_consumers_total", "Message bus clients disconnected as slow consumers.")
	busOverruns      = newDesc("slimfaas_bus_overruns_total", "Times this node consumed its own bus messages too slowly.")
)

// Describe implements prometheus.Collector.
func (Collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		callsAccepted, callsRedriven, callsSucceeded, callsDeadLettered, callsCancelled, callsQueued, callsRunning,
		callsWaitingForRetry, oldestDueCallSeconds, deadLetters, readyItems,
		inFlightItems, retryItems, damagedPayloads,
		appliedIndex, stateHash, stateBytes, stateFreeBytes, logPayloadBytes, callsInMemory, idempotencyKeys, uploads,
		uploadBytes, sessions, isLeader, term, commitIndex, concurrencySlotsInUse, pendingGrants, edgeStreams,
		attemptsGrantedOnAccept, functionTableSynced,
		logAppends, logFsyncs, logEntries, logBytes, logSeconds,
		clockSkew, clockWithinTolerance, diskUsedRatio, diskPressureLevel, diskBallastBytes, writeStallSeconds,
		diskFreeBytes, diskRejectRatio, diskShortfallBytes,
		takesPartInElections, memberCount,
		busPeers, busClients, busSlowConsumers, busOverruns,
		dataItems, dataBytes, dataUsedBytes, dataIdempotencyKeys,
	} {
		out <- d
	}
	for _, d := range slices.Concat(jobDescs, scheduleDescs, streamDescs) {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (c Collector) Collect(out chan<- prometheus.Metric) {
	counter := func(d *prometheus.Desc, v uint64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v), labels...)
	}
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}

	var index, hash uint64
	var functions []fsm.FunctionCounters
	var removed []string
	var unfinished, finished, deadCalls, liveSessions, keyCount, uploadCount int
	var uploadSize uint64
	var oldestWait map[string]time.Duration
	var jobState jobSnapshot
	var dataMetrics []prometheus.Metric
	var streams []streamSnapshot
	var readyMessages map[string]uint64
	now, nodeIsLeader := time.Now(), c.sources.Node.IsLeader()
	isSynced := c.sources.Table.Synced()
	c.sources.Node.View(func(m *fsm.Machine) {
		// The call of usePublicNames below needs the home namespace, the Kubernetes namespace whose workloads
		// are stored without a suffix. LoadHomeNamespace reads it from the state machine and caches it in
		// Names.
		c.sources.Names.LoadHomeNamespace(m)
		index, hash, functions = m.AppliedIndex(), m.Hash(), m.Counters()
		if isSynced {
			functions, removed = c.dropRemoved(m, functions)
		}
		unfinished, finished, deadCalls = m.CallCounts()
		keyCount = m.IdempotencyKeyCount()
		uploadCount, uploadSize = m.UploadSizes()
		oldestWait = c.sources.Dispatcher.LongestWaits(m, now)
		jobState, dataMetrics = snapshotJobs(m, isSynced), storedDataMetrics(m)
		readyMessages = c.countReadyMessages(m)
		if nodeIsLeader {
			streams = snapshotStreams(m)
		}
		for _, s := range m.Sessions() {
			if !s.Expired {
				liveSessions++
			}
		}
	})
	gauge(appliedIndex, float64(index))
	gauge(stateHash, float64(hash>>12))
	fileBytes, freeBytes := c.sources.Node.StateFileSize()
	gauge(stateBytes, float64(fileBytes))
	gauge(stateFreeBytes, float64(freeBytes))
	repaired, lost := c.sources.Node.DamagedPayloads()
	counter(damagedPayloads, repaired, "repaired")
	counter(damagedPayloads, lost, "lost")
	gauge(logPayloadBytes, float64(c.sources.Node.PayloadBytesInLog()))
	oldestWait = c.usePublicNames(functions, oldestWait)
	for _, f := range append(functions, c.functionsWithoutCalls(functions, removed)...) {
		counter(callsAccepted, f.Accepted, f.Function)
		counter(callsRedriven, f.Redriven, f.Function)
		counter(callsSucceeded, f.Succeeded, f.Function)
		counter(callsDeadLettered, f.Dead, f.Function)
		counter(callsCancelled, f.Cancelled, f.Function)
		// A function that has never had a call gets no gauges; see functionsWithoutCalls.
		if f.Counters == (fsm.Counters{}) {
			continue
		}
		gauge(callsQueued, float64(f.Queued), f.Function)
		gauge(callsRunning, float64(f.Running+f.Awaiting), f.Function)
		gauge(callsWaitingForRetry, float64(f.Waiting), f.Function)
		gauge(deadLetters, float64(f.DeadLetters), f.Function)
		if oldestWait != nil {
			gauge(oldestDueCallSeconds, oldestWait[f.Function].Seconds(), f.Function)
		}
		gauge(readyItems, float64(f.Queued)+float64(readyMessages[f.Function]), f.Function)
		gauge(inFlightItems, float64(f.Running+f.Awaiting), f.Function)
		gauge(retryItems, float64(f.Waiting), f.Function)
	}
	gauge(callsInMemory, float64(unfinished), "unfinished")
	gauge(callsInMemory, float64(finished), "finished")
	gauge(callsInMemory, float64(deadCalls), "dead")
	gauge(idempotencyKeys, float64(keyCount))
	gauge(uploads, float64(uploadCount))
	gauge(uploadBytes, float64(uploadSize))
	gauge(sessions, float64(liveSessions))

	jobState.collect(out)
	if nodeIsLeader {
		c.collectSchedules(out, now)
	}
	for i := range streams {
		c.collectStream(out, &streams[i])
	}
	for _, metric := range dataMetrics {
		out <- metric
	}

	logStats := c.sources.RaftLog.LogStats()
	counter(logAppends, logStats.Appends)
	counter(logFsyncs, logStats.Fsyncs)
	counter(logEntries, logStats.Entries)
	counter(logBytes, logStats.Bytes)
	out <- prometheus.MustNewConstMetric(logSeconds, prometheus.CounterValue, logStats.AppendDuration.Seconds())

	stats := c.sources.Dispatcher.Stats()
	gauge(isLeader, boolToFloat(nodeIsLeader))
	gauge(term, float64(c.sources.Node.Term()))
	gauge(commitIndex, float64(c.sources.Node.CommitIndex()))
	gauge(concurrencySlotsInUse, float64(stats.Attempts)) // each attempt in progress holds one concurrency slot
	gauge(pendingGrants, float64(stats.PendingGrants))
	gauge(edgeStreams, float64(stats.Streams))
	counter(attemptsGrantedOnAccept, stats.DirectGrants)
	gauge(functionTableSynced, boolToFloat(isSynced))
	for peer, d := range c.sources.Node.ClockSkews() {
		gauge(clockSkew, d.Seconds(), peer)
	}
	gauge(clockWithinTolerance, boolToFloat(c.sources.Node.SkewedClocks()[c.sources.Node.Name()] == 0))
	usage := c.sources.Node.DiskStatus()
	gauge(diskUsedRatio, usage.UsedPercent/100)
	gauge(diskPressureLevel, float64(usage.Level))
	gauge(diskFreeBytes, float64(usage.FreeBytes))
	gauge(diskRejectRatio, usage.RejectCallsPercent/100)
	gauge(diskShortfallBytes, float64(usage.ShortfallBytes))
	gauge(diskBallastBytes, float64(usage.BallastBytes))
	gauge(writeStallSeconds, c.sources.Node.WriteStallDuration().Seconds())
	voting, _ := c.sources.Node.VotingStatus()
	gauge(takesPartInElections, boolToFloat(voting))
	gauge(memberCount, float64(len(c.sources.Node.Members())))
	gauge(busPeers, float64(len(c.sources.BusServer.ConnectedPeerNames())))
	gauge(busClients, float64(c.sources.BusServer.ClientCount()))
	counter(busSlowConsumers, uint64(max(0, c.sources.BusServer.SlowConsumerCount())))
	counter(busOverruns, c.sources.BusClient.Overruns())
}

// dropRemoved leaves out the functions that no longer exist and have nothing stored, and returns their stored names.
// The state machine keeps their counters, which reappear if such a function returns.
func (c Collector) dropRemoved(
	m *fsm.Machine, functions []fsm.FunctionCounters,
) (kept []fsm.FunctionCounters, removed []string) {
	for _, f := range functions {
		if _, exists := c.sources.Names.Lookup(f.Function); exists || m.StoresAnythingOf(f.Function) {
			kept = append(kept, f)
		} else {
			removed = append(removed, f.Function)
		}
	}
	return kept, removed
}

// usePublicNames changes the names in functions, in place, from those under which calls are stored to those
// that operators see. It returns oldestWait keyed by the new names. If two functions have the same public
// name, as deleted ones may, the second in the slice gets an "@" appended, because a duplicate series would
// fail the scrape.
func (c Collector) usePublicNames(
	functions []fsm.FunctionCounters, oldestWait map[string]time.Duration,
) map[string]time.Duration {
	if !c.sources.Names.HasHomeNamespace() {
		// Without a home namespace (see package naming), stored and public names are the same.
		return oldestWait
	}
	renamed := make(map[string]time.Duration, len(functions))
	for i, f := range functions {
		name := c.sources.Names.PublicName(f.Function)
		for _, isTaken := renamed[name]; isTaken; _, isTaken = renamed[name] {
			name += "@"
		}
		functions[i].Function = name
		renamed[name] = oldestWait[f.Function]
	}
	if oldestWait == nil {
		return nil
	}
	return renamed
}

// functionsWithoutCalls returns zero counters for the functions in the function table that have never had a
// call. Prometheus sees no increase in a counter that first appears above 0, so the alert for dead letters
// would miss each function's first dead letters. Gauges need no such baseline and are omitted: 2,000
// functions without calls thus take 10,000 series per node instead of 22,000.
func (c Collector) functionsWithoutCalls(withCalls []fsm.FunctionCounters, removed []string) []fsm.FunctionCounters {
	hasCalls := make(map[string]struct{}, len(withCalls))
	for _, f := range withCalls {
		hasCalls[f.Function] = struct{}{}
	}
	entries := c.sources.Table.All()
	for _, storedName := range removed { // if it has just returned, a 0 would make its old counters look like an increase
		hasCalls[c.sources.Names.PublicName(storedName)] = struct{}{}
	}
	var zeroCounters []fsm.FunctionCounters
	for _, e := range entries {
		name := e.Record.GetName()
		if strings.HasPrefix(name, job.FunctionKeyPrefix) {
			continue // the record of a job, or a marker such as wire.WorkersUnknownRecord
		}
		if _, ok := hasCalls[name]; !ok {
			zeroCounters = append(zeroCounters, fsm.FunctionCounters{Function: name})
		}
	}
	return zeroCounters
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
