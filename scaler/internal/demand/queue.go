package demand

import (
	"maps"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// AsyncCalls counts a function's async calls in the queue. Queued calls are due, Running ones have an attempt
// in progress, those AwaitingCallback were accepted with 202, and Delayed ones wait for a retry or a
// requested delay.
type AsyncCalls struct {
	Queued, Running, AwaitingCallback, Delayed uint64
	Abandoned                                  uint64    // the calls AwaitingCallback whose process has ended
	HeldBack                                   uint64    // the Delayed calls that wait for an ordering key or the rate
	RateLimited                                uint64    // the HeldBack calls that wait only for the rate
	NextAttemptAt                              time.Time // when the first Delayed call is due; zero if none
	OldestDueAt                                time.Time // when the oldest Queued call became due; zero if none or unknown
	ConcurrencyLimit                           int       // reduced limit of a busy function; 0 if not reduced
	BusyStatus                                 int       // HTTP status with which it last reported being busy
	BusyAt                                     time.Time // when it did so
}

// QueueDemand holds the latest async call counts that the Raft leader of the queue service has reported. A
// report lists either the functions that have changed or, as a full report in one or more parts, all of them.
// QueueDemand is safe for concurrent use.
type QueueDemand struct {
	mu                 sync.Mutex
	raftTerm           uint64
	sequence           uint64
	hasFullReport      bool // a full report has been received, in any Raft term
	functions          map[string]*queueEntry
	fullReportProgress fullReportProgress
}

type queueEntry struct {
	calls           AsyncCalls
	workingReplicas []string
	raftTerm        uint64
	sequence        uint64
	receivedAt      time.Time
}

// NewQueueDemand returns an empty QueueDemand.
func NewQueueDemand() *QueueDemand { return &QueueDemand{functions: map[string]*queueEntry{}} }

// Apply records a report received at now, and returns false if it is stale or a duplicate. Entries from an
// earlier leader stay until the new one has sent a full report: too much demand only keeps a function awake
// longer, whereas too little would put it to sleep.
func (q *QueueDemand) Apply(now time.Time, report *wire.DemandReport) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	term, sequence := report.GetTerm(), report.GetSequence()
	if term < q.raftTerm {
		return false
	}
	if term > q.raftTerm {
		q.raftTerm = term
		q.sequence = 0
		q.fullReportProgress = fullReportProgress{}
	}
	isNextPart := report.GetFull() && sequence == q.sequence && q.fullReportProgress.receivedParts != nil &&
		!q.fullReportProgress.receivedParts[report.GetPart()] && q.fullReportProgress.firstSequence == sequence
	if sequence <= q.sequence && !isNextPart && q.sequence != 0 {
		return false
	}
	q.sequence = sequence
	for _, f := range report.GetFunctions() {
		if len(q.functions) >= maxFunctions && q.functions[f.GetFunction()] == nil {
			continue
		}
		q.functions[f.GetFunction()] = &queueEntry{
			calls:           newAsyncCalls(now, f),
			raftTerm:        term,
			sequence:        sequence,
			receivedAt:      now,
			workingReplicas: f.GetWorkingReplicas(),
		}
	}
	if report.GetFull() {
		q.recordPart(term, sequence, report.GetPart(), max(report.GetParts(), 1))
	}
	return true
}

// recordPart records one part of a full report. Once all have arrived, functions that none of them listed are
// removed.
func (q *QueueDemand) recordPart(term, sequence uint64, part, parts uint32) {
	if part == 0 || q.fullReportProgress.partCount != parts || q.fullReportProgress.receivedParts == nil {
		if part != 0 {
			q.fullReportProgress = fullReportProgress{}
			return
		}
		q.fullReportProgress = fullReportProgress{firstSequence: sequence, partCount: parts, receivedParts: map[uint32]bool{}}
	}
	q.fullReportProgress.receivedParts[part] = true
	if uint32(len(q.fullReportProgress.receivedParts)) < parts {
		return
	}
	maps.DeleteFunc(q.functions, func(_ string, f *queueEntry) bool {
		return f.raftTerm < term || f.sequence < q.fullReportProgress.firstSequence
	})
	q.hasFullReport = true
}

// ByFunction returns the async calls of every function.
func (q *QueueDemand) ByFunction() map[string]AsyncCalls {
	q.mu.Lock()
	defer q.mu.Unlock()
	byName := make(map[string]AsyncCalls, len(q.functions))
	for name, f := range q.functions {
		byName[name] = f.calls
	}
	return byName
}

// ForFunction returns the async calls of one function.
func (q *QueueDemand) ForFunction(name string) AsyncCalls {
	q.mu.Lock()
	defer q.mu.Unlock()
	if f := q.functions[name]; f != nil {
		return f.calls
	}
	return AsyncCalls{}
}

// WorkingReplicas returns the replicas of a function that have calls which are running or await their callback.
func (q *QueueDemand) WorkingReplicas(name string) []string {
	q.mu.Lock()
	defer q.mu.Unlock()
	if f := q.functions[name]; f != nil {
		return f.workingReplicas
	}
	return nil
}

// HasFullReport reports whether a full report has been received.
func (q *QueueDemand) HasFullReport() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.hasFullReport
}

// ApplySnapshot records a complete report that was requested at requestedAt. Entries received since then are
// newer, and are kept. It reports whether any call count changed.
func (q *QueueDemand) ApplySnapshot(requestedAt, now time.Time, report *wire.DemandReport) (changed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if report.GetTerm() < q.raftTerm {
		return false
	}
	previous := maps.Clone(q.functions)
	if report.GetTerm() > q.raftTerm {
		q.raftTerm, q.sequence, q.fullReportProgress = report.GetTerm(), 0, fullReportProgress{}
	}
	maps.DeleteFunc(q.functions, func(_ string, f *queueEntry) bool { return f.receivedAt.Before(requestedAt) })
	for _, f := range report.GetFunctions() {
		if q.functions[f.GetFunction()] == nil && len(q.functions) < maxFunctions {
			q.functions[f.GetFunction()] = &queueEntry{
				calls:           newAsyncCalls(now, f),
				raftTerm:        report.GetTerm(),
				sequence:        q.sequence,
				receivedAt:      now,
				workingReplicas: f.GetWorkingReplicas(),
			}
		}
	}
	changed = !q.hasFullReport || !maps.EqualFunc(previous, q.functions, func(a, b *queueEntry) bool {
		return a.calls.callCounts() == b.calls.callCounts()
	})
	q.hasFullReport = true
	return changed
}

// callCounts returns the counts without the times, which differ in every report.
func (calls AsyncCalls) callCounts() [5]uint64 {
	return [5]uint64{calls.Queued, calls.Running, calls.AwaitingCallback, calls.Delayed, calls.Abandoned}
}

func newAsyncCalls(now time.Time, f *wire.FunctionDemand) AsyncCalls {
	// In the protocol, Awaiting counts the calls that await their callback, and Waiting those that are
	// delayed.
	calls := AsyncCalls{
		Queued:           f.GetQueued(),
		Running:          f.GetRunning(),
		AwaitingCallback: f.GetAwaiting(),
		Delayed:          f.GetWaiting(),
		Abandoned:        min(f.GetAbandoned(), f.GetAwaiting()),
		HeldBack:         min(f.GetBlocked()+f.GetRateLimited(), f.GetWaiting()),
		RateLimited:      f.GetRateLimited(),
	}
	if f.GetHasNextTry() {
		calls.NextAttemptAt = now.Add(milliseconds(f.GetNextTryInMs()))
	}
	if f.GetOldestMs() > 0 {
		calls.OldestDueAt = now.Add(-milliseconds(f.GetOldestMs()))
	}
	if f.GetThrottledLimit() > 0 {
		calls.ConcurrencyLimit, calls.BusyStatus = int(f.GetThrottledLimit()), int(f.GetBusyStatus())
		calls.BusyAt = now.Add(-milliseconds(f.GetBusyAgoMs()))
	}
	return calls
}
