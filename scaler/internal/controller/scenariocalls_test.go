package controller

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// simulatedCallTimeout is the default HttpTimeout.
const simulatedCallTimeout = 120 * time.Second

// slotHandover is how long a concurrency slot stays unused after a call. It keeps the measured load of a saturated
// function just below its capacity, as in a real installation.
const slotHandover = 100 * time.Millisecond

type callKind int

const (
	unansweredCall callKind = iota
	streamingCall
	activeConnection
	silentConnection
	asyncCall // it is accepted with 202, and lasts until its callback
	eventDelivery
)

// simulatedCall is a call at the scenario's edge or in its queue.
type simulatedCall struct {
	function string
	kind     callKind
	duration time.Duration

	arrivedAt            time.Time
	endsAt               time.Time // while it waits for a replica, when it gives up
	replica, incarnation string    // empty while it waits
	isServed, isAdmitted bool      // see wire.DrainReport
	isEventOfDrain       bool      // likewise
	pool                 *callerPool
}

// callCounter is an edge's count of the calls that have begun, and of their time on replicas.
type callCounter struct {
	begun    uint64
	busyTime time.Duration
}

func (c callCounter) encode() *wire.WorkCount {
	return &wire.WorkCount{Begun: c.begun, BusyUs: uint64(c.busyTime.Microseconds())}
}

// isSync reports whether the call needs a concurrency slot.
func (c *simulatedCall) isSync() bool { return c.kind != asyncCall && c.kind != eventDelivery }

func (s *scenario) callsOn(function, incarnation string) []*simulatedCall {
	return slices.DeleteFunc(slices.Clone(s.calls), func(c *simulatedCall) bool {
		return c.function != function || c.incarnation != incarnation
	})
}

// countBusyTime adds the time since the last step to the counters of the open calls.
func (s *scenario) countBusyTime(now time.Time) {
	for _, c := range s.calls {
		switch w := s.workload(c.function); {
		case c.replica == "":
		case c.isSync():
			w.syncCalls.busyTime += now.Sub(s.reportedAt)
		case c.kind == eventDelivery && !c.isEventOfDrain:
			w.deliveries.busyTime += now.Sub(s.reportedAt)
		}
	}
	s.reportedAt = now
}

// isNewerDelivery reports whether the call is an event that began during a drain.
func (c *simulatedCall) isNewerDelivery() bool {
	return c.kind == eventDelivery && (c.isEventOfDrain || c.isServed)
}

func (c *simulatedCall) isConnection() bool {
	return c.kind == activeConnection || c.kind == silentConnection
}

// advanceCalls ends calls and assigns replicas to them, following the function table as an edge would.
func (s *scenario) advanceCalls(now time.Time) {
	s.calls = slices.DeleteFunc(s.calls, func(c *simulatedCall) bool {
		record := s.table[c.function]
		if c.replica == "" {
			isRefused := record.GetPausedBy() != "" && c.kind != asyncCall
			if isRefused || !now.Before(c.endsAt) {
				s.notef("%s refuses a call", c.function)
				return true
			}
			return false
		}
		if r := s.workload(c.function).find(c.incarnation); r == nil || r.Phase == orchestrator.TerminatingOrFailed {
			return true
		}
		for _, r := range record.GetReplicas() {
			closesBusy := r.GetClosure() == wire.Closure_CLOSURE_ALL || r.GetClosure() == wire.Closure_CLOSURE_RELAYS
			isClosed := (closesBusy && c.isConnection()) ||
				(r.GetClosure() == wire.Closure_CLOSURE_SILENT && c.kind == silentConnection)
			if r.GetInstance() == c.incarnation && isClosed {
				return true
			}
		}
		hasEnded := !now.Before(c.endsAt)
		if hasEnded && c.isNewerDelivery() && !s.drainingSince[c.function+"/"+c.incarnation].IsZero() {
			s.workload(c.function).hasTakenEvent[c.incarnation] = true
		}
		if w := s.workload(c.function); hasEnded && c.isSync() && w.replicaLimit > 0 {
			w.slotsInHandover[c.incarnation]++
			s.events = append(s.events, scenarioEvent{now.Add(slotHandover), func() { w.slotsInHandover[c.incarnation]-- }})
		}
		return hasEnded
	})
	s.refillPools(now)
	for _, c := range s.calls {
		if c.replica == "" {
			s.route(now, c, s.table[c.function])
		}
	}
}

// isFull reports whether a replica has reached its function's concurrency limit.
func (s *scenario) isFull(w *simulatedWorkload, r *wire.Replica) bool {
	if w.replicaLimit == 0 {
		return false
	}
	calls := slices.DeleteFunc(s.callsOn(w.Name, r.GetInstance()), func(c *simulatedCall) bool { return !c.isSync() })
	return len(calls)+w.slotsInHandover[r.GetInstance()] >= w.replicaLimit
}

// route gives a waiting call a replica if one takes it, and otherwise asks for a wake.
func (s *scenario) route(now time.Time, c *simulatedCall, record *wire.FunctionRecord) {
	w := s.workload(c.function)
	isSync := c.isSync()
	isReleased := isSync && record.GetReleasesHeldCalls() && now.Sub(c.arrivedAt) >= simulatedCallTimeout/4
	replicas := record.GetReplicas()
	for i := range replicas {
		r := replicas[(i+int(c.duration.Milliseconds()))%len(replicas)]
		switch {
		case isSync && s.isFull(w, r):
			continue
		case r.GetState() == wire.ReplicaState_REPLICA_STATE_READY && len(record.GetAwaited()) == 0:
		case r.GetServes() && isSync:
			c.isServed = true
		case r.GetNestedCalls() != wire.NestedCalls_NESTED_CALLS_UNSPECIFIED && isReleased && !c.isConnection():
			c.isAdmitted = true
		default:
			continue
		}
		c.replica = r.GetName()
		c.incarnation = r.GetInstance()
		c.endsAt = now.Add(c.duration)
		w.syncCalls.begun += uint64(oneIf(isSync))
		return
	}
	if isSync && record.GetDesiredReplicas() == 0 {
		s.lastWakeAt[c.function] = now
	}
}

// reportCalls sends the reports of the edge and of the queue.
func (s *scenario) reportCalls(now time.Time) {
	s.sequence++
	loads := &wire.LoadReport{Edge: "edge-0", Epoch: s.epoch, Sequence: s.sequence, Full: true, Parts: 1}
	backlog := &wire.DemandReport{Term: 1, Sequence: s.sequence, Full: true, Parts: 1}
	for _, w := range s.workloads {
		load := &wire.FunctionLoad{
			Function: w.Name,
			Calls:    w.syncCalls.encode(),
			Work:     w.deliveries.encode(),
			ReadAtUs: uint64(now.Sub(s.startedAt).Microseconds()) + 1,
		}
		async := &wire.FunctionDemand{Function: w.Name}
		for _, c := range s.calls {
			if c.function == w.Name {
				c.countIn(load, async)
			}
		}
		for _, r := range s.table[w.Name].GetReplicas() {
			report := s.drainReport(w.Name, r)
			if r.GetState() == wire.ReplicaState_REPLICA_STATE_DRAINING {
				load.Draining = append(load.Draining, report)
			} else if report.GetOpen() > 0 {
				load.Busy = append(load.Busy, &wire.BusyReplica{Replica: r.GetName(), Open: report.GetOpen()})
			}
		}
		loads.Functions = append(loads.Functions, load)
		backlog.Functions = append(backlog.Functions, async)
	}
	s.term.EdgeLoads.Apply(now, loads)
	s.term.QueueDemand.ApplySnapshot(now, now, backlog)
}

func (c *simulatedCall) countIn(load *wire.FunctionLoad, async *wire.FunctionDemand) {
	switch {
	case c.kind == asyncCall && c.replica == "":
		async.Queued++
	case c.kind == asyncCall:
		async.Awaiting++
		async.WorkingReplicas = append(async.WorkingReplicas, c.replica)
	case c.kind == eventDelivery:
		load.Deliveries += oneIf(!c.isEventOfDrain)
	case c.replica == "":
		load.Parked++
	default:
		load.InFlight++
		load.Streams += oneIf(c.kind != unansweredCall)
		load.Standing += oneIf(c.isConnection())
		load.Silent += oneIf(c.kind == silentConnection)
		load.Admitted += oneIf(c.isAdmitted)
	}
}

func (s *scenario) drainReport(name string, r *wire.Replica) *wire.DrainReport {
	report := &wire.DrainReport{Replica: r.GetName(), Version: s.table[name].GetVersion()}
	report.HasTakenEvent = s.workload(name).hasTakenEvent[r.GetInstance()]
	for _, c := range s.calls {
		if c.function == name && c.incarnation == r.GetInstance() && c.kind != asyncCall {
			report.Open++
			report.Connections += oneIf(c.isConnection())
			report.Admitted += oneIf(c.isAdmitted)
			report.Events += oneIf(c.isEventOfDrain)
			report.EarlierEvents += oneIf(c.kind == eventDelivery && !c.isEventOfDrain && !c.isServed)
			report.ServedEvents += oneIf(c.kind == eventDelivery && c.isServed)
			report.Served += oneIf(c.isServed && !c.isConnection())
			report.ServedConnections += oneIf(c.isServed && c.isConnection())
		}
	}
	return report
}

func oneIf(condition bool) uint32 {
	if condition {
		return 1
	}
	return 0
}
