package agentapi

import (
	"encoding/json"
	"log/slog"
	"slices"
	"sync"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// watchBufferSize is the number of events buffered per watcher. A watcher that falls further behind is dropped. It then
// reconnects and receives the complete state, which is cheaper than keeping a history of changes.
const watchBufferSize = 1024

// Feed broadcasts the events of a Backend to its watchers. It is safe for concurrent use and never blocks on a watcher.
// If a backend calls Watch and Send under a lock of its own, each watcher receives every change after its initial
// state exactly once.
type Feed struct {
	log *slog.Logger

	mu       sync.Mutex
	watchers map[*Watcher]struct{}
}

// NewFeed returns a feed without watchers.
func NewFeed(log *slog.Logger) *Feed {
	return &Feed{log: log, watchers: map[*Watcher]struct{}{}}
}

// Watch starts a watch, which receives each event encoded as a newline-terminated line of JSON. The slice
// Watcher.First holds the initial snapshot: initialEvents, followed by a `synced` event that marks their end,
// all with the given revision (sequence number). The lines of later events arrive on the channel
// Watcher.Next. Call Unwatch to end the watch.
func (f *Feed) Watch(initialEvents []wire.LocalEvent, revision uint64) *Watcher {
	w := &Watcher{Next: make(chan []byte, watchBufferSize)}
	for _, e := range append(slices.Clip(initialEvents), wire.LocalEvent{Type: wire.LocalEventSynced}) {
		e.Revision = revision
		w.First = append(w.First, f.encodeEvent(e))
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.watchers[w] = struct{}{}
	return w
}

// Unwatch ends a watch and closes its channel. It does nothing if the watch has already ended.
func (f *Feed) Unwatch(w *Watcher) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.dropWatcher(w)
}

// WatcherCount returns the number of open watches.
func (f *Feed) WatcherCount() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.watchers)
}

// Send sends e to all watchers, and drops those whose buffer is full. The caller sets the event's revision.
func (f *Feed) Send(e wire.LocalEvent) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.watchers) == 0 {
		return
	}
	line := f.encodeEvent(e)
	for w := range f.watchers {
		select {
		case w.Next <- line:
		default:
			f.log.Warn("dropping slow watcher", "behind", watchBufferSize)
			f.dropWatcher(w)
		}
	}
}

// dropWatcher ends a watch if it is still open. f.mu must be held.
func (f *Feed) dropWatcher(w *Watcher) {
	if _, isOpen := f.watchers[w]; isOpen {
		delete(f.watchers, w)
		close(w.Next)
	}
}

// encodeEvent returns e as a line of JSON.
func (f *Feed) encodeEvent(e wire.LocalEvent) []byte {
	line, err := json.Marshal(e)
	if err != nil { // not expected: events hold only strings and numbers
		f.log.Error("failed to encode event", "err", err)
		return []byte("{}\n")
	}
	return append(line, '\n')
}
