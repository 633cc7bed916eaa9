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
	// sessionlessEdgeTTL is how long an edge without a session may be silent before it is removed.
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

// Load is the work at all edges for one function.
type Load struct {
	InFlight, Streams, Pending, Deliveries int
	// Refusing names the ready replicas that refuse an edge's connections.
	Refusing []string
	// BacklogFull names the ready replicas whose accept backlog is full.
	BacklogFull []string
	// Unreachable names the ready replicas that an edge has tried and never managed to connect to.
	Unreachable []string
	// LastActive is the latest activity ever reported, or zero.
	LastActive time.Time
}

// HasOpenCalls reports whether any call is in progress or pending.
func (l Load) HasOpenCalls() bool {
	return l.InFlight > 0 || l.Streams > 0 || l.Pending > 0 || l.Deliveries > 0
}

// EdgeStatus describes how current the reports from one edge are.
type EdgeStatus struct {
	Edge       Edge
	Epoch      uint64
	ReceivedAt time.Time
	Complete   bool // a full report has been received
}

// Loads holds the latest load of every edge. It is safe for concurrent use.
type Loads struct {
	mu         sync.Mutex
	edges      map[Edge]*edgeLoad
	lastActive map[string]time.Time // by function; includes edges that are gone
	sums       map[string]Counts    // cumulative counters by function
}

type edgeLoad struct {
	EdgeStatus
	startedAt  time.Time // estimated start of the edge's clock; zero if it reports no times
	sequence   uint64
	functions  map[string]*functionLoad
	fullReport fullReport
}

type functionLoad struct {
	load     *wire.FunctionLoad
	at       time.Time // when it was measured
	sequence uint64    // of the report that contained it
}

// fullReport tracks the parts received of a report that covers all functions.
type fullReport struct {
	firstSequence uint64
	parts         uint32
	received      map[uint32]bool
}

// NewLoads returns an empty Loads.
func NewLoads() *Loads {
	return &Loads{edges: map[Edge]*edgeLoad{}, lastActive: map[string]time.Time{}, sums: map[string]Counts{}}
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
	isNextPart := report.GetFull() && sequence == edge.sequence && !edge.fullReport.received[report.GetPart()] &&
		edge.fullReport.firstSequence == sequence
	if sequence <= edge.sequence && !isNextPart {
		return false
	}
	edge.sequence = sequence
	edge.ReceivedAt = now
	edge.Epoch = max(edge.Epoch, report.GetEpoch())
	for _, function := range report.GetFunctions() {
		if len(edge.functions) >= maxFunctions && edge.functions[function.GetFunction()] == nil {
			continue
		}
		next := &functionLoad{load: function, at: edge.measurementTime(now, function), sequence: sequence}
		l.accumulate(edge, next)
		edge.functions[function.GetFunction()] = next
		switch {
		case hasOpenCalls(function):
			l.markActive(function.GetFunction(), now)
		case function.GetActiveBefore():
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
	if part == 0 || e.fullReport.parts != parts || e.fullReport.received == nil {
		if part != 0 {
			e.fullReport = fullReport{}
			return // the first part was lost; wait for the next full report
		}
		e.fullReport = fullReport{firstSequence: sequence, parts: parts, received: map[uint32]bool{}}
	}
	e.fullReport.received[part] = true
	if uint32(len(e.fullReport.received)) < parts { //nolint:gosec // at most parts
		return
	}
	maps.DeleteFunc(e.functions, func(_ string, f *functionLoad) bool { return f.sequence < e.fullReport.firstSequence })
	e.Complete = true
}

func (l *Loads) markActive(function string, at time.Time) {
	if known, ok := l.lastActive[function]; ok {
		if at.After(known) {
			l.lastActive[function] = at
		}
		return
	}
	if len(l.lastActive) < maxFunctions {
		l.lastActive[function] = at
	}
}

// Functions sums the load of all edges by function.
func (l *Loads) Functions() map[string]Load {
	l.mu.Lock()
	defer l.mu.Unlock()
	sums := make(map[string]Load, len(l.lastActive))
	for name, at := range l.lastActive {
		sums[name] = Load{LastActive: at}
	}
	for _, edge := range l.edges {
		for name, f := range edge.functions {
			sum := sums[name]
			sum.InFlight += int(f.load.GetInFlight())
			sum.Streams += int(f.load.GetStreams())
			sum.Pending += int(f.load.GetParked())
			sum.Deliveries += int(f.load.GetDeliveries())
			for _, replica := range f.load.GetRefusing() {
				if !slices.Contains(sum.Refusing, replica) {
					sum.Refusing = append(sum.Refusing, replica)
				}
			}
			for _, replica := range f.load.GetFull() {
				if !slices.Contains(sum.BacklogFull, replica) {
					sum.BacklogFull = append(sum.BacklogFull, replica)
				}
			}
			for _, replica := range f.load.GetUnreachable() {
				if !slices.Contains(sum.Unreachable, replica) {
					sum.Unreachable = append(sum.Unreachable, replica)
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
	reports := make([]EdgeStatus, 0, len(l.edges))
	for _, edge := range l.edges {
		reports = append(reports, edge.EdgeStatus)
	}
	slices.SortFunc(reports, func(a, b EdgeStatus) int {
		if a.Edge.Name != b.Edge.Name {
			return strings.Compare(a.Edge.Name, b.Edge.Name)
		}
		return strings.Compare(a.Edge.Incarnation, b.Edge.Incarnation)
	})
	return reports
}

// Draining returns an edge's report on a draining replica: the record version that it has applied and its
// open calls. ok is false if there is no such report.
func (l *Loads) Draining(edge Edge, function, replica string) (version *wire.Version, stillOpen int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	state := l.edges[edge]
	if state == nil || state.functions[function] == nil {
		return nil, 0, false
	}
	for _, report := range state.functions[function].load.GetDraining() {
		if report.GetReplica() == replica {
			return report.GetVersion(), int(report.GetOpen()), true
		}
	}
	return nil, 0, false
}

// OpenByReplica returns the open calls on each replica of a function, summed over the edges' last reports.
func (l *Loads) OpenByReplica(function string) map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	open := map[string]int{}
	for _, edge := range l.edges {
		if f := edge.functions[function]; f != nil {
			for _, busy := range f.load.GetBusy() {
				open[busy.GetReplica()] += int(busy.GetOpen())
			}
			for _, draining := range f.load.GetDraining() {
				open[draining.GetReplica()] += int(draining.GetOpen())
			}
		}
	}
	return open
}

// Prune removes edges that are silent and no longer live, and functions that are no longer known.
func (l *Loads) Prune(now time.Time, live func(Edge) bool, known func(string) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.edges, func(key Edge, edge *edgeLoad) bool {
		return now.Sub(edge.ReceivedAt) > sessionlessEdgeTTL && !live(key)
	})
	maps.DeleteFunc(l.lastActive, func(name string, _ time.Time) bool { return !known(name) })
	maps.DeleteFunc(l.sums, func(name string, _ Counts) bool { return !known(name) })
}

func hasOpenCalls(f *wire.FunctionLoad) bool {
	return f.GetInFlight() > 0 || f.GetStreams() > 0 || f.GetParked() > 0 || f.GetDeliveries() > 0
}

// milliseconds converts ms to a duration, capped at a year to prevent overflow.
func milliseconds(ms uint64) time.Duration {
	const year = uint64(365 * 24 * time.Hour / time.Millisecond)
	return time.Duration(min(ms, year)) * time.Millisecond //nolint:gosec // clamped
}
