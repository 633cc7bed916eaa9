// Package recent remembers the last deliveries of async calls and events, for operators who ask what happened.
package recent

import (
	"strings"
	"sync"

	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// kept is how many attempts of each kind are remembered.
	kept = 1024
	// mostFound is how many calls, and how many events, an answer has. mostText bounds a name or reason in it, so that it fits into a
	// message of the bus.
	mostFound = 50
	mostText  = 200
)

// Log has the attempts of one edge. Make it with the edge's name. It is safe for concurrent use. A nil Log remembers nothing.
type Log struct {
	Edge string

	mu sync.Mutex // guards kinds
	// kinds are calls and events, and those of each that failed: many successes push out no failure.
	kinds [4]ring
}

// ring has the last attempts; next is the place of the oldest, once all places are taken.
type ring struct {
	all  []*wire.Attempt
	next int
}

// Add an attempt that has ended. The log keeps it, so do not change it.
func (l *Log) Add(a *wire.Attempt) {
	if l == nil {
		return
	}
	a.Edge, a.Event, a.Error = l.Edge, clip(a.GetEvent()), clip(a.GetError())
	kind := 0
	if a.GetEvent() != "" {
		kind = 1
	}
	if a.GetError() != "" || a.GetStatus() >= 400 {
		kind += 2
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &l.kinds[kind]
	if len(r.all) < kept {
		r.all = append(r.all, a)
		return
	}
	r.all[r.next] = a
	r.next = (r.next + 1) % kept
}

// Event adds the deliveries of an event that has ended now.
func (l *Log) Event(event string, nowUnixMs int64, results []*wire.EventResult) {
	for _, r := range results {
		l.Add(&wire.Attempt{
			Function: r.GetFunction(), Event: event, Replica: r.GetReplica(), Number: r.GetTries(), Status: r.GetStatus(), Error: r.GetError(),
			BeganUnixMs: nowUnixMs - int64(r.GetDurationMs()), TookMs: r.GetDurationMs(), //nolint:gosec // a duration
		})
	}
}

// Find what is remembered of the call, or of the calls and events that reached the function. The newest come first.
func (l *Log) Find(ask *wire.AttemptsAsk) *wire.Attempts {
	l.mu.Lock()
	defer l.mu.Unlock()
	var found []*wire.Attempt
	for kind := range l.kinds {
		r := &l.kinds[kind]
		of := 0
		for i := len(r.all) - 1; i >= 0 && of < mostFound; i-- {
			if a := r.all[(r.next+i)%len(r.all)]; meant(ask, a) {
				found = append(found, a)
				of++
			}
		}
	}
	return &wire.Attempts{Attempts: newest(found)}
}

func meant(ask *wire.AttemptsAsk, a *wire.Attempt) bool {
	if call := ask.GetCall(); len(call) > 0 {
		return string(call) == string(a.GetCall())
	}
	return a.GetFunction() == ask.GetFunction()
}

// clip bounds a text. It copies what it cuts, so that a long one is not kept in memory.
func clip(text string) string {
	if len(text) <= mostText {
		return text
	}
	return strings.ToValidUTF8(strings.Clone(text[:mostText]), "") + "…"
}
