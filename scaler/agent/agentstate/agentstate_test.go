package agentstate

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

var discardLog = slog.New(slog.DiscardHandler)

// drainEvents returns the events that are buffered for w, without blocking.
func drainEvents(t *testing.T, w *agentapi.Watcher) (events []wire.LocalEvent) {
	t.Helper()
	lines := w.First
	for w.First = nil; len(w.Next) > 0; {
		lines = append(lines, <-w.Next)
	}
	for _, line := range lines {
		var e wire.LocalEvent
		if err := json.Unmarshal(line, &e); err != nil {
			t.Fatal(err)
		}
		events = append(events, e)
	}
	return events
}

// expectEvents checks the events buffered for w. Each wanted event has the form "revision type name".
func expectEvents(t *testing.T, w *agentapi.Watcher, want ...string) {
	t.Helper()
	var got []string
	for _, e := range drainEvents(t, w) {
		got = append(got, strings.TrimSpace(fmt.Sprintf("%d %s %s", e.Revision, e.Type, e.Name)))
	}
	if !slices.Equal(got, want) {
		t.Errorf("got events %q, want %q", got, want)
	}
}

func TestSlowWatcherIsDroppedWithoutBlocking(t *testing.T) {
	t.Parallel()
	f := NewFunctions(discardLog, 1)
	slow := f.Watch()
	const watchBuffer = 1024 // the events that a agentapi.Feed buffers per watcher
	for range watchBuffer + 1 {
		f.PublishComponent(wire.LocalComponent{Name: "edge-0", Alive: true})
	}
	n := 0
	for range slow.Next { // ends because the channel was closed
		n++
	}
	if n != watchBuffer {
		t.Errorf("%d events were kept, want %d", n, watchBuffer)
	}
	if remaining := f.Watchers(); remaining != 0 {
		t.Errorf("%d watchers remain after the only one was dropped", remaining)
	}
	f.Unwatch(slow) // must be harmless after the drop
}

func TestUnwatchEndsOnlyOneWatch(t *testing.T) {
	t.Parallel()
	r := NewRuns(discardLog)
	removed, kept := r.Watch(), r.Watch()
	r.Unwatch(removed)
	r.Publish(wire.LocalRun{Name: "a"})
	if _, open := <-removed.Next; open || r.Watchers() != 1 {
		t.Errorf("after Unwatch: channel open: %v, watchers: %d", open, r.Watchers())
	}
	expectEvents(t, kept, "0 synced", "1 run a")
}

func TestConcurrentWatchGetsEachChangeOnce(t *testing.T) {
	t.Parallel()
	const changes = 500
	r := NewRuns(discardLog)
	r.Publish(wire.LocalRun{Name: "a", Attempts: 1})
	var wg sync.WaitGroup
	wg.Go(func() {
		for attempt := 2; attempt <= changes; attempt++ {
			r.Publish(wire.LocalRun{Name: "a", Attempts: attempt})
		}
	})
	watchers := make([]*agentapi.Watcher, 8)
	for i := range watchers {
		wg.Go(func() { watchers[i] = r.Watch() })
	}
	wg.Wait()
	for _, w := range watchers {
		events := slices.DeleteFunc(drainEvents(t, w), func(e wire.LocalEvent) bool { return e.Run == nil })
		for i, e := range events {
			if want := changes - len(events) + 1 + i; e.Run.Attempts != want || e.Revision != uint64(want) {
				t.Fatalf("change %d has revision %d, want change %d", e.Run.Attempts, e.Revision, want)
			}
		}
	}
}
