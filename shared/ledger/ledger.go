// Package ledger holds the state that an agent publishes to scalers: its functions, jobs and runs, with their
// revisions, the leader's epoch, and the results of finished runs.
//
// An agent starts the replicas and runs on one machine and serves the API of package localapi, which also
// defines epoch and revision. The agent records each new state in [Functions] or [Runs], which number the
// changes and send them to the watching scalers.
//
// All methods are safe for concurrent use, and none blocks on a watcher. An agent must hold its own lock from
// the call of an Admit method until the admitted change is published, so that no other request comes in
// between.
package ledger

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// eventLog numbers events and sends them to watchers. It is embedded in Functions and Runs. Its unexported methods
// must be called with mu held.
type eventLog struct {
	feed *localapi.Feed

	mu       sync.Mutex // guards the fields below, and the maps in Functions and Runs
	epoch    uint64     // the highest seen so far
	revision uint64     // of the last event
}

func newEventLog(log *slog.Logger, revision uint64) eventLog {
	return eventLog{feed: localapi.NewFeed(log), revision: revision}
}

// Revision returns the revision of the last event.
func (l *eventLog) Revision() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.revision
}

// Watchers returns the number of open watches.
func (l *eventLog) Watchers() int { return l.feed.Watchers() }

// Unwatch ends a watch. It does nothing if the watch has already ended.
func (l *eventLog) Unwatch(w *localapi.Watcher) { l.feed.Unwatch(w) }

// checkEpoch rejects a request from a deposed leader. Any other request raises the epoch, even if a later
// check rejects it, because the request proves that a newer leader exists.
func (l *eventLog) checkEpoch(action, name string, epoch uint64) error {
	if epoch < l.epoch {
		return fmt.Errorf("%s %s under epoch %d: %w (%d)", action, name, epoch, localapi.ErrEpoch, l.epoch)
	}
	l.epoch = epoch
	return nil
}

// addWatcher starts a watch whose initial events are state. The watcher receives each later change exactly once.
func (l *eventLog) addWatcher(state []wire.LocalEvent) *localapi.Watcher {
	return l.feed.Watch(state, l.revision)
}

// broadcast assigns the next revision to e and sends it to all watchers.
func (l *eventLog) broadcast(e wire.LocalEvent) {
	l.revision++
	e.Revision = l.revision
	l.feed.Send(e)
}

// sortedByKey returns the values of a map, sorted by key.
func sortedByKey[V any](all map[string]V) []V {
	values := make([]V, 0, len(all))
	for _, name := range slices.Sorted(maps.Keys(all)) {
		values = append(values, all[name])
	}
	return values
}
