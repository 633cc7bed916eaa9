package recent

import "github.com/slimfaas/slimfaas/shared/wire"

// namespaceSkipError marks a namespace skip on the bus, so it must not change.
const namespaceSkipError = "skipped: the publisher is in another namespace"

type subscription struct{ function, event string }

// AddNamespaceSkip records that an event did not go to a subscriber because its publisher is in another namespace.
func (l *AttemptLog) AddNamespaceSkip(function, event string, nowUnixMs int64) {
	if l == nil {
		return
	}
	key := subscription{function, abbreviate(event)}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.namespaceSkips == nil {
		l.namespaceSkips = map[subscription]*wire.Attempt{}
	}
	if l.namespaceSkips[key] == nil && len(l.namespaceSkips) == ringSize {
		for arbitrary := range l.namespaceSkips {
			delete(l.namespaceSkips, arbitrary)
			break
		}
	}
	l.namespaceSkips[key] = &wire.Attempt{
		Edge:        l.EdgeName,
		Function:    function,
		Event:       key.event,
		Error:       namespaceSkipError,
		BeganUnixMs: nowUnixMs,
	}
}

// IsNamespaceSkip reports whether a comes from AddNamespaceSkip, on this edge or another.
func IsNamespaceSkip(a *wire.Attempt) bool { return a.GetError() == namespaceSkipError }
