// Package recent keeps the latest async attempts and event deliveries in memory, so that operators can see
// what happened to them.
package recent

import (
	"strings"
	"sync"

	"github.com/slimfaas/slimfaas/shared/util/truncate"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// ringSize is the number of attempts kept in each ring.
	ringSize = 1024
	// maxResults limits each of the async attempts, the event deliveries and the namespace skips in a result.
	// maxTextBytes limits each name or error text. Together they keep a result within one bus message.
	maxResults   = 50
	maxTextBytes = 200
)

// AttemptLog holds the recent attempts of one edge. It is safe for concurrent use. Adding to a nil
// AttemptLog does nothing.
type AttemptLog struct {
	EdgeName string

	mu sync.Mutex // guards the fields below
	// rings holds successful calls, successful events, failed calls and failed events separately, so that a
	// flood of successes cannot evict a failure.
	rings [4]ring
	// namespaceSkips holds only the latest skip of each subscription. Copies of an application in many namespaces skip
	// each other with every event, which would evict real failures from a ring.
	namespaceSkips map[subscription]*wire.Attempt
}

// ring is a circular buffer. Once it is full, each new entry overwrites the one at oldestIndex.
type ring struct {
	entries     []*wire.Attempt
	oldestIndex int
}

// Add records a finished attempt. The log takes ownership of a.
func (l *AttemptLog) Add(a *wire.Attempt) {
	if l == nil {
		return
	}
	a.Edge = l.EdgeName
	a.Event = abbreviate(a.GetEvent())
	a.Error = abbreviate(a.GetError())
	a.Method = abbreviate(a.GetMethod())
	if path, _, hasQuery := strings.Cut(a.GetPath(), "?"); hasQuery { // a job's callback keeps its query in the path
		a.Path = strings.Clone(path)
	}
	a.Path = abbreviate(a.GetPath())
	ringIndex := 0
	if a.GetEvent() != "" {
		ringIndex = 1
	}
	if a.GetError() != "" || a.GetStatus() >= 400 {
		ringIndex += 2
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &l.rings[ringIndex]
	if len(r.entries) < ringSize {
		r.entries = append(r.entries, a)
		return
	}
	r.entries[r.oldestIndex] = a
	r.oldestIndex = (r.oldestIndex + 1) % ringSize
}

// AddEvent records the deliveries of the named event, which finished at nowUnixMs. results has one entry for
// each replica to which the event was sent.
func (l *AttemptLog) AddEvent(event string, nowUnixMs int64, results []*wire.EventResult) {
	for _, r := range results {
		l.Add(&wire.Attempt{
			Function:    r.GetFunction(),
			Event:       event,
			Replica:     r.GetReplica(),
			Number:      r.GetTries(),
			Status:      r.GetStatus(),
			Error:       r.GetError(),
			BeganUnixMs: nowUnixMs - int64(r.GetDurationMs()),
			TookMs:      r.GetDurationMs(),
		})
	}
}

// Find returns this edge's attempts for the call ID in query or, if query has none, for its function, newest
// first. wire.AttemptsAsk is the bus message with which edges query each other's logs.
func (l *AttemptLog) Find(query *wire.AttemptsAsk) *wire.Attempts {
	l.mu.Lock()
	defer l.mu.Unlock()
	if calls := query.GetRequestLinesOf(); len(calls) > 0 {
		return &wire.Attempts{Attempts: l.findRequestLines(calls)}
	}
	var found []*wire.Attempt
	for _, a := range l.namespaceSkips {
		if matchesQuery(query, a) {
			found = append(found, a)
		}
	}
	for ringIndex := range l.rings {
		r := &l.rings[ringIndex]
		matchCount := 0
		for i := len(r.entries) - 1; i >= 0 && matchCount < maxResults; i-- {
			if a := r.entries[(r.oldestIndex+i)%len(r.entries)]; matchesQuery(query, a) {
				found = append(found, a)
				matchCount++
			}
		}
	}
	return &wire.Attempts{Attempts: keepNewest(found)}
}

func matchesQuery(query *wire.AttemptsAsk, a *wire.Attempt) bool {
	if callID := query.GetCall(); len(callID) > 0 {
		return string(callID) == string(a.GetCall())
	}
	return a.GetFunction() == query.GetFunction()
}

// abbreviate shortens text to maxTextBytes. A shortened result is a copy, so that the long original can be freed.
func abbreviate(text string) string {
	if len(text) <= maxTextBytes {
		return text
	}
	return strings.ToValidUTF8(truncate.Bytes(text, maxTextBytes), "")
}
