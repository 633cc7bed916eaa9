package telemetry

import (
	"sync"
	"time"
)

const (
	// logLimitInterval is the minimum time between two log lines of one kind. A kind is a key, chosen by the
	// caller, that groups similar lines.
	logLimitInterval = time.Second
	// maxLogKinds is how many kinds are tracked at once. Further kinds share one limit, so that a flood of
	// distinct kinds is bounded too.
	maxLogKinds = 64
)

// LogLimiter rate-limits log lines by kind. It writes the first line of a kind immediately, and then at most
// one per second, with a count of the lines that were suppressed. The zero value is ready for use, and it is
// safe for concurrent use.
type LogLimiter struct {
	mu            sync.Mutex // guards windowsByKind and its values
	windowsByKind map[string]*logWindow
}

// logWindow is the state of one kind during the current logLimitInterval.
type logWindow struct {
	suppressedCount int                       // lines since the last one written
	writeNewest     func(suppressedCount int) // writes the newest suppressed line; nil if there is none
}

// Write calls write, which logs one line, subject to the rate limit of kind. If the limit allows, write is
// called immediately. Otherwise it is called within a second on another goroutine, unless a newer line of the
// same kind replaces it. write's argument is the number of suppressed lines, which it should include in its
// message.
func (l *LogLimiter) Write(kind string, write func(suppressedCount int)) {
	l.mu.Lock()
	window := l.windowsByKind[kind]
	if window == nil && len(l.windowsByKind) >= maxLogKinds {
		// The empty kind holds the limit that all further kinds share.
		kind = ""
		window = l.windowsByKind[kind]
	}
	if window != nil {
		window.suppressedCount++
		window.writeNewest = write
		l.mu.Unlock()
		return
	}
	if l.windowsByKind == nil {
		l.windowsByKind = map[string]*logWindow{}
	}
	l.windowsByKind[kind] = &logWindow{}
	l.mu.Unlock()
	time.AfterFunc(logLimitInterval, func() { l.endWindow(kind) })
	write(0)
}

// endWindow writes the newest suppressed line of a kind and starts a new window. If no line was suppressed,
// it stops tracking the kind.
func (l *LogLimiter) endWindow(kind string) {
	l.mu.Lock()
	window := l.windowsByKind[kind]
	write, suppressed := window.writeNewest, window.suppressedCount
	if write == nil {
		delete(l.windowsByKind, kind)
		l.mu.Unlock()
		return
	}
	window.writeNewest = nil
	window.suppressedCount = 0
	l.mu.Unlock()
	time.AfterFunc(logLimitInterval, func() { l.endWindow(kind) })
	// The newest line is written after all, so it does not count as suppressed.
	write(suppressed - 1)
}
