package obs

import (
	"sync"
	"time"
)

const (
	// logLimitInterval is the minimum time between two lines of one kind.
	logLimitInterval = time.Second
	// maxLogKinds is how many kinds are tracked at once. Further kinds share one limit, so that a flood of
	// distinct kinds is bounded too.
	maxLogKinds = 64
)

// LogLimiter rate-limits log lines by kind. It writes the first line of a kind immediately, and then at most
// one per second, with a count of the lines that were suppressed. The zero value is ready for use, and it is
// safe for concurrent use.
type LogLimiter struct {
	mu    sync.Mutex // guards kinds and its values
	kinds map[string]*logWindow
}

// logWindow is the state of one kind during the current logLimitInterval.
type logWindow struct {
	suppressed int                // lines since the last one written
	write      func(repeated int) // writes the newest suppressed line; nil if there is none
}

// Write calls write now, or within a second on another goroutine, unless a newer line of the same kind
// replaces it. repeated is the number of other lines that the written one stands for.
func (l *LogLimiter) Write(kind string, write func(repeated int)) {
	l.mu.Lock()
	k := l.kinds[kind]
	if k == nil && len(l.kinds) >= maxLogKinds {
		kind = ""
		k = l.kinds[kind]
	}
	if k != nil {
		k.suppressed++
		k.write = write
		l.mu.Unlock()
		return
	}
	if l.kinds == nil {
		l.kinds = map[string]*logWindow{}
	}
	l.kinds[kind] = &logWindow{}
	l.mu.Unlock()
	time.AfterFunc(logLimitInterval, func() { l.endWindow(kind) })
	write(0)
}

// endWindow writes the newest suppressed line of a kind and starts a new window. If there is none, it forgets
// the kind.
func (l *LogLimiter) endWindow(kind string) {
	l.mu.Lock()
	k := l.kinds[kind]
	write, suppressed := k.write, k.suppressed
	if write == nil {
		delete(l.kinds, kind)
		l.mu.Unlock()
		return
	}
	k.write, k.suppressed = nil, 0
	l.mu.Unlock()
	time.AfterFunc(logLimitInterval, func() { l.endWindow(kind) })
	write(suppressed - 1)
}
