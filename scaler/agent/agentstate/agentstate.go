// Package agentstate is an agent's versioned, in-memory record of its functions, jobs and job runs.
//
// An agent is the process that starts replicas and job runs on one machine. It publishes the record, with the
// results of the runs, to scalers, which decide what should run, through the API of package agentapi.
//
// The agent records each new state in [Functions] or [Runs], which give each change a sequence number, its
// revision, and send it to the watching scalers. An epoch numbers the terms of leading scalers, so that
// requests from a deposed leader can be rejected.
//
// All methods are safe for concurrent use, and none blocks on a watcher. The Admit methods validate a
// scaler's request. An agent must hold its own lock from such a call until it has published the resulting
// change, so that no other request comes in between.
package agentstate

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// eventLog numbers events and sends them to watchers. It is embedded in Functions and Runs. Its unexported methods
// must be called with mu held.
type eventLog struct {
	feed *agentapi.Feed

	mu           sync.Mutex // guards the fields below, and the maps in Functions and Runs
	highestEpoch uint64     // the highest epoch of any request so far
	lastRevision uint64
}

func newEventLog(log *slog.Logger, revision uint64) eventLog {
	return eventLog{feed: agentapi.NewFeed(log), lastRevision: revision}
}

// Revision returns the revision of the last event.
func (l *eventLog) Revision() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lastRevision
}

// Watchers returns the number of open watches.
func (l *eventLog) Watchers() int { return l.feed.WatcherCount() }

// Unwatch ends a watch. It does nothing if the watch has already ended.
func (l *eventLog) Unwatch(w *agentapi.Watcher) { l.feed.Unwatch(w) }

// checkAndAdvanceEpoch rejects a request from a deposed leader. Any other request raises the epoch, even if a
// later check rejects it, because the request proves that a newer leader exists. action (such as "scaling")
// and name, the function or run concerned, are only for the error message.
func (l *eventLog) checkAndAdvanceEpoch(action, name string, epoch uint64) error {
	if epoch < l.highestEpoch {
		return fmt.Errorf("%s %s under epoch %d: %w (%d)", action, name, epoch, agentapi.ErrStaleEpoch, l.highestEpoch)
	}
	l.highestEpoch = epoch
	return nil
}

// addWatcher starts a watch that begins with initialEvents. The watcher receives each later change exactly
// once.
func (l *eventLog) addWatcher(initialEvents []wire.LocalEvent) *agentapi.Watcher {
	return l.feed.Watch(initialEvents, l.lastRevision)
}

// broadcast assigns the next revision to e and sends it to all watchers.
func (l *eventLog) broadcast(e wire.LocalEvent) {
	l.lastRevision++
	e.Revision = l.lastRevision
	l.feed.Send(e)
}

// sortedByKey returns the values of a map, sorted by key.
func sortedByKey[V any](byName map[string]V) []V {
	values := make([]V, 0, len(byName))
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		values = append(values, byName[name])
	}
	return values
}
