package agentapi

import (
	"bytes"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestFeedSendsStateThenEventsUntilUnwatch(t *testing.T) {
	t.Parallel()
	feed := NewFeed(testkit.Log(t))
	w := feed.Watch([]wire.LocalEvent{{Type: wire.LocalEventWorkload, Name: "shop"}}, 7)
	if len(w.First) != 2 || !bytes.Contains(w.First[0], []byte(`"revision":7`)) ||
		!bytes.Contains(w.First[1], []byte(wire.LocalEventSynced)) {
		t.Errorf("got initial events %q, want the workload at revision 7 and then synced", w.First)
	}
	feed.Send(wire.LocalEvent{Type: wire.LocalEventDeleted, Name: "shop", Revision: 8})
	if line := <-w.Next; !bytes.Contains(line, []byte(`"revision":8`)) || feed.WatcherCount() != 1 {
		t.Errorf("got event %q and %d watchers, want revision 8 and 1 watcher", line, feed.WatcherCount())
	}
	feed.Unwatch(w)
	if _, open := <-w.Next; open || feed.WatcherCount() != 0 {
		t.Errorf("after Unwatch: channel open: %t, watchers: %d", open, feed.WatcherCount())
	}
}

func TestFeedDropsSlowWatcher(t *testing.T) {
	t.Parallel()
	feed := NewFeed(testkit.Log(t))
	w := feed.Watch(nil, 0)
	for range watchBufferSize + 1 {
		feed.Send(wire.LocalEvent{Type: wire.LocalEventDeleted})
	}
	if len(w.Next) != watchBufferSize || feed.WatcherCount() != 0 {
		t.Errorf("got %d buffered events and %d watchers, want %d and 0", len(w.Next), feed.WatcherCount(), watchBufferSize)
	}
	feed.Unwatch(w) // must not close the channel a second time
}
