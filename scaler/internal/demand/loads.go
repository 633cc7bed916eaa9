// Package demand tracks how much work each function has: the load that edges report, and the demand (async
// calls) that the queue's leader reports. Every scaler tracks both, so that a new leader is up to date at
// once.
package demand

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// maxEdges limits the number of edge incarnations tracked.
	maxEdges = 4096
	// maxFunctions limits the number of functions tracked per edge, and for the queue.
	maxFunctions = 100_000
	// supersededEdgeTTL is how long an incarnation may be silent before a report from another one of the same
	// name removes it.
	supersededEdgeTTL = 3 * time.Second
	// sessionlessEdgeTTL is how long an edge without a live session in the queue may be silent before it is
	// removed.
	sessionlessEdgeTTL = 10 * time.Second
	// MaxReportAge is the age at which an edge counts as silent. Full reports are due every 5 s, so this
	// allows for one to be lost.
	MaxReportAge = 12 * time.Second
)

// Edge identifies one incarnation of an edge, that is, one run of its process.
type Edge struct {
	Name        string
	Incarnation string
}

// Load is the work at all edges for one function. InFlight counts the sync calls that replicas are serving,
// and Streams those of them that are streaming or upgraded.
type Load struct {
	InFlight, Streams, WaitingForReplica, AsyncAndEventCalls int
	// Connections counts the open TCP connections. The fields above include those that are activity.
	Connections int
	// Standing counts the standing connections among InFlight, and Silent the silent WebSockets and event streams
	// among those.
	Standing, Silent int
	// Admitted counts the calls among InFlight that were taken although new calls are held back.
	Admitted int
	// EarlierRequests counts the requests and deliveries from before new calls were held back, and ServedRequests those
	// that draining replicas have taken while they served everybody.
	EarlierRequests, ServedRequests int
	// RefusingReplicas names the ready replicas that refuse an edge's connections.
	RefusingReplicas []string
	// BacklogFullReplicas names the ready replicas whose accept backlog is full.
	BacklogFullReplicas []string
	// UnreachableReplicas names the ready replicas that an edge has tried and never managed to connect to.
	UnreachableReplicas []string
	// LastActiveAt is the latest activity ever reported, or zero.
	LastActiveAt time.Time
}

// HasOpenCalls reports whether any call is in progress or waiting for a replica.
func (l Load) HasOpenCalls() bool {
	return l.InFlight > 0 || l.Streams > 0 || l.WaitingForReplica > 0 || l.AsyncAndEventCalls > 0
}

// addRequests adds an edge's part of EarlierRequests and ServedRequests. It relies on the draining replicas if there
// are any, because only their counts are all taken at the same moment.
func (l *Load) addRequests(load *wire.FunctionLoad) {
	if len(load.GetDraining()) == 0 {
		l.EarlierRequests += max(int(load.GetInFlight()+load.GetDeliveries())-int(load.GetStanding()+load.GetAdmitted()), 0)
	}
	for _, r := range load.GetDraining() {
		l.EarlierRequests += max(OpenCallsWithoutEvents(r)-int(r.GetConnections()+r.GetAdmitted()+r.GetServed()), 0)
		l.ServedRequests += int(r.GetServed())
	}
}

// OpenCallsWithoutEvents returns the open calls on a draining replica, except for the events that arrived during its
// drain. Those keep coming, so they say nothing about when it can stop.
func OpenCallsWithoutEvents(r *wire.DrainReport) int {
	return max(int(r.GetOpen())-int(r.GetEvents()), 0)
}

// EdgeStatus describes how current the reports from one edge are.
type EdgeStatus struct {
	Edge          Edge
	Epoch         uint64 // the newest term of a leading scaler that the edge has seen
	ReceivedAt    time.Time
	HasFullReport bool // a full report has been received
}

// Loads holds the latest load of every edge. It is safe for concurrent use.
type Loads struct {
	mu           sync.Mutex
	edges        map[Edge]*edgeLoad
	lastActiveAt map[string]time.Time // by function; includes edges that are gone
	callCounts   map[string]Counts    // cumulative counters by function
}

type edgeLoad struct {
	EdgeStatus
	startedAt          time.Time // estimated start of the edge's clock; zero if it reports no times
	sequence           uint64
	functions          map[string]*functionLoad
	fullReportProgress fullReportProgress
	listeners          *wire.Listeners
	listenersAt        time.Time
}

type functionLoad struct {
	load       *wire.FunctionLoad
	measuredAt time.Time // when it was measured
	sequence   uint64    // of the report that contained it
}

// fullReportProgress tracks the parts received of a report that covers all functions.
type fullReportProgress struct {
	firstSequence uint64
	partCount     uint32
	receivedParts map[uint32]bool
}

// NewLoads returns an empty Loads.
func NewLoads() *Loads {
	return &Loads{edges: map[Edge]*edgeLoad{}, lastActiveAt: map[string]time.Time{}, callCounts: map[string]Counts{}}
}

// Apply records a report received at now. It returns false if the report was ignored, for example as a
// duplicate.
func (l *Loads) Apply(now time.Time, report *wire.LoadReport) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	key := Edge{Name: report.GetEdge(), Incarnation: report.GetIncarnation()}
	edge := l.edges[key]
	if edge == nil {
		if len(l.edges) >= maxEdges {
			return false
		}
		edge = &edgeLoad{EdgeStatus: EdgeStatus{Edge: key}, functions: map[string]*functionLoad{}}
		l.edges[key] = edge
	}
	sequence := report.GetSequence()
	isNextPart := report.GetFull() && sequence == edge.sequence &&
		!edge.fullReportProgress.receivedParts[report.GetPart()] &&
		edge.fullReportProgress.firstSequence == sequence
	if sequence <= edge.sequence && !isNextPart {
		return false
	}
	edge.sequence = sequence
	edge.ReceivedAt = now
	edge.recordListeners(now, report)
	edge.Epoch = max(edge.Epoch, report.GetEpoch())
	for _, function := range report.GetFunctions() {
		if len(edge.functions) >= maxFunctions && edge.functions[function.GetFunction()] == nil {
			continue
		}
		edge.refineStartTime(now, function)
		current := &functionLoad{load: function, measuredAt: edge.measurementTime(now, function), sequence: sequence}
		l.accumulate(edge, current)
		edge.functions[function.GetFunction()] = current
		switch {
		case hasOpenCalls(function):
			l.markActive(function.GetFunction(), now)
		// The function was active earlier, AgeMs before the report.
		case function.GetHasBeenActive():
			l.markActive(function.GetFunction(), now.Add(-milliseconds(function.GetAgeMs())))
		}
	}
	if report.GetFull() {
		edge.recordPart(sequence, report.GetPart(), max(report.GetParts(), 1))
	}
	for other, old := range l.edges {
		if other.Name == key.Name && other != key && now.Sub(old.ReceivedAt) > supersededEdgeTTL {
			delete(l.edges, other)
		}
	}
	return true
}

// recordPart records one part of a full report. Once all have arrived, functions that none of them listed are
// removed.
func (e *edgeLoad) recordPart(sequence uint64, part, parts uint32) {
	if part == 0 || e.fullReportProgress.partCount != parts || e.fullReportProgress.receivedParts == nil {
		if part != 0 {
			e.fullReportProgress = fullReportProgress{}
			return // the first part was lost; wait for the next full report
		}
		e.fullReportProgress = fullReportProgress{firstSequence: sequence, partCount: parts, receivedParts: map[uint32]bool{}}
	}
	e.fullReportProgress.receivedParts[part] = true
	if uint32(len(e.fullReportProgress.receivedParts)) < parts {
		return
	}
	maps.DeleteFunc(e.functions, func(_ string, f *functionLoad) bool {
		return f.sequence < e.fullReportProgress.firstSequence
	})
	e.HasFullReport = true
}

func (l *Loads) markActive(function string, at time.Time) {
	if previousAt, ok := l.lastActiveAt[function]; ok {
		if at.After(previousAt) {
			l.lastActiveAt[function] = at
		}
		return
	}
	if len(l.lastActiveAt) < maxFunctions {
		l.lastActiveAt[function] = at
	}
}

// LastRequestAt returns when the function's last HTTP request ended, or zero. Unlike Load.LastActiveAt, it ignores
// TCP connections.
func (l *Loads) LastRequestAt(function string) (latest time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, edge := range l.edges {
		f := edge.functions[function]
		if f == nil || len(f.load.GetOutcomes().GetAgesMs()) == 0 {
			continue
		}
		if at := f.measuredAt.Add(-milliseconds(slices.Min(f.load.GetOutcomes().GetAgesMs()))); at.After(latest) {
			latest = at
		}
	}
	if activeAt := l.lastActiveAt[function]; latest.After(activeAt) { // the request was a non-waking one
		return activeAt
	}
	return latest
}

// ByFunction sums the load of all edges by function.
func (l *Loads) ByFunction() map[string]Load {
	l.mu.Lock()
	defer l.mu.Unlock()
	sums := make(map[string]Load, len(l.lastActiveAt))
	for name, at := range l.lastActiveAt {
		sums[name] = Load{LastActiveAt: at}
	}
	for _, edge := range l.edges {
		for name, f := range edge.functions {
			sum := sums[name]
			sum.InFlight += int(f.load.GetInFlight())
			sum.Streams += int(f.load.GetStreams())
			sum.Standing += int(f.load.GetStanding())
			sum.Admitted += int(f.load.GetAdmitted())
			sum.Silent += int(f.load.GetSilent())
			sum.Connections += int(f.load.GetConnections())
			// "Parked" is the protocol's name for calls that wait for a replica.
			sum.WaitingForReplica += int(f.load.GetParked())
			sum.AsyncAndEventCalls += int(f.load.GetDeliveries())
			sum.addRequests(f.load)
			for _, replica := range f.load.GetRefusing() {
				if !slices.Contains(sum.RefusingReplicas, replica) {
					sum.RefusingReplicas = append(sum.RefusingReplicas, replica)
				}
			}
			for _, replica := range f.load.GetFull() {
				if !slices.Contains(sum.BacklogFullReplicas, replica) {
					sum.BacklogFullReplicas = append(sum.BacklogFullReplicas, replica)
				}
			}
			for _, replica := range f.load.GetUnreachable() {
				if !slices.Contains(sum.UnreachableReplicas, replica) {
					sum.UnreachableReplicas = append(sum.UnreachableReplicas, replica)
				}
			}
			sums[name] = sum
		}
	}
	return sums
}

// Edges returns the status of every tracked edge, sorted by name.
func (l *Loads) Edges() []EdgeStatus {
	l.mu.Lock()
	defer l.mu.Unlock()
	statuses := make([]EdgeStatus, 0, len(l.edges))
	for _, edge := range l.edges {
		statuses = append(statuses, edge.EdgeStatus)
	}
	slices.SortFunc(statuses, func(a, b EdgeStatus) int {
		if a.Edge.Name != b.Edge.Name {
			return strings.Compare(a.Edge.Name, b.Edge.Name)
		}
		return strings.Compare(a.Edge.Incarnation, b.Edge.Incarnation)
	})
	return statuses
}

// DrainReport returns an edge's report on a draining replica, or nil if there is none. The caller must not modify it.
func (l *Loads) DrainReport(edge Edge, function, replica string) *wire.DrainReport {
	l.mu.Lock()
	defer l.mu.Unlock()
	state := l.edges[edge]
	if state == nil || state.functions[function] == nil {
		return nil
	}
	for _, report := range state.functions[function].load.GetDraining() {
		if report.GetReplica() == replica {
			return report
		}
	}
	return nil
}

// OpenCallsByReplica returns the open calls on each replica of a function, summed over the edges' last reports.
func (l *Loads) OpenCallsByReplica(function string) map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	openCalls := map[string]int{}
	for _, edge := range l.edges {
		if f := edge.functions[function]; f != nil {
			for _, replica := range f.load.GetBusy() {
				openCalls[replica.GetReplica()] += int(replica.GetOpen())
			}
			for _, draining := range f.load.GetDraining() {
				openCalls[draining.GetReplica()] += OpenCallsWithoutEvents(draining)
			}
		}
	}
	return openCalls
}

// Prune removes edges that are silent and no longer live, and functions that are no longer known.
func (l *Loads) Prune(now time.Time, isLive func(Edge) bool, isKnownFunction func(string) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.edges, func(key Edge, edge *edgeLoad) bool {
		return now.Sub(edge.ReceivedAt) > sessionlessEdgeTTL && !isLive(key)
	})
	maps.DeleteFunc(l.lastActiveAt, func(name string, _ time.Time) bool { return !isKnownFunction(name) })
	maps.DeleteFunc(l.callCounts, func(name string, _ Counts) bool { return !isKnownFunction(name) })
}

func hasOpenCalls(f *wire.FunctionLoad) bool {
	return f.GetInFlight() > 0 || f.GetStreams() > 0 || f.GetParked() > 0 || f.GetDeliveries() > 0
}

// milliseconds converts ms to a duration, capped at a year to prevent overflow.
func milliseconds(ms uint64) time.Duration {
	const year = uint64(365 * 24 * time.Hour / time.Millisecond)
	return time.Duration(min(ms, year)) * time.Millisecond
}
