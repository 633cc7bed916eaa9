package demand

import (
	"maps"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Work counts a function's async calls in the queue. See decide.Demand for the states.
type Work struct {
	Queued, Running, Awaiting, Waiting uint64
	NextAttempt                        time.Time // when the first Waiting call is due; zero if none
	DueSince                           time.Time // when the oldest Queued call became due; zero if none or unknown
	ConcurrencyLimit                   int       // reduced limit of a busy function; 0 if not reduced
	BusyStatus                         int       // HTTP status with which it last reported being busy
	BusyAt                             time.Time // when it did so
}

// Queue holds the latest demand reported by the queue's leader. It is safe for concurrent use.
type Queue struct {
	mu         sync.Mutex
	term       uint64
	sequence   uint64
	complete   bool // a full report has been received, in any Raft term
	functions  map[string]*queueEntry
	fullReport fullReport
}

type queueEntry struct {
	work       Work
	term       uint64
	sequence   uint64
	receivedAt time.Time
}

// NewQueue returns an empty Queue.
func NewQueue() *Queue { return &Queue{functions: map[string]*queueEntry{}} }

// Apply records a report received at now, and returns false if it is stale or a duplicate. Entries from an
// earlier leader stay until the new one has sent a full report: too much demand only keeps a function awake
// longer, whereas too little would put it to sleep.
func (q *Queue) Apply(now time.Time, report *wire.DemandReport) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	term, sequence := report.GetTerm(), report.GetSequence()
	if term < q.term {
		return false
	}
	if term > q.term {
		q.term, q.sequence, q.fullReport = term, 0, fullReport{}
	}
	isNextPart := report.GetFull() && sequence == q.sequence && q.fullReport.received != nil &&
		!q.fullReport.received[report.GetPart()] && q.fullReport.firstSequence == sequence
	if sequence <= q.sequence && !isNextPart && q.sequence != 0 {
		return false
	}
	q.sequence = sequence
	for _, f := range report.GetFunctions() {
		if len(q.functions) >= maxFunctions && q.functions[f.GetFunction()] == nil {
			continue
		}
		q.functions[f.GetFunction()] = &queueEntry{work: newWork(now, f), term: term, sequence: sequence, receivedAt: now}
	}
	if report.GetFull() {
		q.recordPart(term, sequence, report.GetPart(), max(report.GetParts(), 1))
	}
	return true
}

func (q *Queue) recordPart(term, sequence uint64, part, parts uint32) {
	if part == 0 || q.fullReport.parts != parts || q.fullReport.received == nil {
		if part != 0 {
			q.fullReport = fullReport{}
			return
		}
		q.fullReport = fullReport{firstSequence: sequence, parts: parts, received: map[uint32]bool{}}
	}
	q.fullReport.received[part] = true
	if uint32(len(q.fullReport.received)) < parts { //nolint:gosec // at most parts
		return
	}
	maps.DeleteFunc(q.functions, func(_ string, f *queueEntry) bool {
		return f.term < term || f.sequence < q.fullReport.firstSequence
	})
	q.complete = true
}

// Functions lists the work by function.
func (q *Queue) Functions() map[string]Work {
	q.mu.Lock()
	defer q.mu.Unlock()
	all := make(map[string]Work, len(q.functions))
	for name, f := range q.functions {
		all[name] = f.work
	}
	return all
}

// Function is the work of one function.
func (q *Queue) Function(name string) Work {
	q.mu.Lock()
	defer q.mu.Unlock()
	if f := q.functions[name]; f != nil {
		return f.work
	}
	return Work{}
}

// Complete reports whether a full report has been received.
func (q *Queue) Complete() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.complete
}

// ApplySnapshot records a complete report that was requested at began. Entries received since then are newer,
// and are kept. It reports whether any call count changed.
func (q *Queue) ApplySnapshot(began, now time.Time, report *wire.DemandReport) (changed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if report.GetTerm() < q.term {
		return false
	}
	before := maps.Clone(q.functions)
	if report.GetTerm() > q.term {
		q.term, q.sequence, q.fullReport = report.GetTerm(), 0, fullReport{}
	}
	maps.DeleteFunc(q.functions, func(_ string, f *queueEntry) bool { return f.receivedAt.Before(began) })
	for _, f := range report.GetFunctions() {
		if q.functions[f.GetFunction()] == nil && len(q.functions) < maxFunctions {
			q.functions[f.GetFunction()] = &queueEntry{
				work: newWork(now, f), term: report.GetTerm(), sequence: q.sequence, receivedAt: now,
			}
		}
	}
	changed = !q.complete || !maps.EqualFunc(before, q.functions, func(a, b *queueEntry) bool {
		return a.work.callCounts() == b.work.callCounts()
	})
	q.complete = true
	return changed
}

// callCounts returns the counts without the times, which differ in every report.
func (w Work) callCounts() [4]uint64 { return [4]uint64{w.Queued, w.Running, w.Awaiting, w.Waiting} }

func newWork(now time.Time, f *wire.FunctionDemand) Work {
	w := Work{Queued: f.GetQueued(), Running: f.GetRunning(), Awaiting: f.GetAwaiting(), Waiting: f.GetWaiting()}
	if f.GetHasNextTry() {
		w.NextAttempt = now.Add(milliseconds(f.GetNextTryInMs()))
	}
	if f.GetOldestMs() > 0 {
		w.DueSince = now.Add(-milliseconds(f.GetOldestMs()))
	}
	if f.GetAtOnce() > 0 {
		w.ConcurrencyLimit, w.BusyStatus = int(f.GetAtOnce()), int(f.GetBusyStatus())
		w.BusyAt = now.Add(-milliseconds(f.GetBusyAgoMs()))
	}
	return w
}
