package dashboard_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/dashboard"
)

// feedFixture is a feed whose functions the test controls.
type feedFixture struct {
	feed          *dashboard.Feed
	functions     atomic.Pointer[[]dashboard.FunctionRow]
	snapshotCount atomic.Int64
	activePollers atomic.Int64 // running calls of NewFeed's poll callback, which runs only while there are viewers
}

// runWithFeed runs f in a synctest bubble with a running feed.
func runWithFeed(t *testing.T, f func(t *testing.T, fixture *feedFixture)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fixture := &feedFixture{}
		fixture.setFunctions(dashboard.FunctionRow{Name: "a"}, dashboard.FunctionRow{Name: "b"})
		fixture.feed = dashboard.NewFeed(func(now time.Time) dashboard.Snapshot {
			fixture.snapshotCount.Add(1)
			return dashboard.Snapshot{NowUnixMs: now.UnixMilli(), Functions: *fixture.functions.Load()}
		}, func(ctx context.Context) {
			fixture.activePollers.Add(1)
			defer fixture.activePollers.Add(-1)
			<-ctx.Done()
		})
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go fixture.feed.Run(ctx)
		f(t, fixture)
	})
}

func (f *feedFixture) setFunctions(all ...dashboard.FunctionRow) { f.functions.Store(&all) }

// viewer collects the messages of a feed. It blocks after the first one until unblock is closed.
type viewer struct {
	messages     chan []byte
	unblock      chan struct{}
	cancel       context.CancelFunc
	subscribeErr chan error
}

func (f *feedFixture) addViewer(t *testing.T) *viewer {
	ctx, cancel := context.WithCancel(t.Context())
	v := &viewer{
		messages:     make(chan []byte, 1000),
		unblock:      make(chan struct{}),
		cancel:       cancel,
		subscribeErr: make(chan error, 1),
	}
	close(v.unblock)
	f.startSubscription(ctx, v)
	return v
}

func (f *feedFixture) startSubscription(ctx context.Context, v *viewer) {
	go func() {
		v.subscribeErr <- f.feed.Subscribe(ctx, func(message []byte) error {
			v.messages <- message
			<-v.unblock
			return nil
		})
	}()
}

// takeEvents returns the events that have arrived since the last call.
func (v *viewer) takeEvents() (all []string) {
	synctest.Wait()
	for {
		select {
		case message := <-v.messages:
			all = append(all, string(message))
		default:
			return all
		}
	}
}

func eventNames(messages []string) string {
	var all []string
	for _, m := range messages {
		name, _, _ := strings.Cut(strings.TrimPrefix(m, "event: "), "\n")
		all = append(all, name)
	}
	return strings.Join(all, " ")
}

func TestViewerGetsSnapshotThenDeltas(t *testing.T) {
	runWithFeed(t, func(t *testing.T, fixture *feedFixture) {
		time.Sleep(time.Minute) // fake time
		if fixture.snapshotCount.Load() != 0 || fixture.activePollers.Load() != 0 {
			t.Fatalf("%d snapshots and %d pollers without a viewer", fixture.snapshotCount.Load(), fixture.activePollers.Load())
		}
		v := fixture.addViewer(t)
		first := v.takeEvents()
		if fixture.activePollers.Load() != 1 {
			t.Errorf("%d pollers with one viewer, want 1", fixture.activePollers.Load())
		}
		// "whole" is the protocol's name for the event that carries a full snapshot.
		if len(first) != 1 || !strings.HasPrefix(first[0], "event: whole\n") || !strings.Contains(first[0], `"Name":"b"`) {
			t.Fatalf("first came %q", first)
		}
		fixture.setFunctions(dashboard.FunctionRow{Name: "a"}, dashboard.FunctionRow{Name: "c", State: dashboard.Ready})
		time.Sleep(300 * time.Millisecond)
		changes := v.takeEvents()
		if len(changes) != 1 {
			t.Fatalf("a change made %q", changes)
		}
		var c struct {
			Functions []dashboard.FunctionRow
			Gone      []string
		}
		_, data, _ := strings.Cut(changes[0], "data: ")
		if err := json.Unmarshal([]byte(data), &c); err != nil || len(c.Functions) != 1 || c.Functions[0].Name != "c" ||
			len(c.Gone) != 1 || c.Gone[0] != "b" {
			t.Errorf("the change is %s (%v)", data, err)
		}
		time.Sleep(3 * time.Second)
		if got := eventNames(v.takeEvents()); got != "ping ping ping" {
			t.Errorf("in three quiet seconds came %q", got)
		}
		before := len(v.takeEvents())
		for i := range 2000 {
			fixture.setFunctions(dashboard.FunctionRow{Name: "a", ReadyReplicas: int32(i)})
			time.Sleep(time.Millisecond)
		}
		if n := len(v.takeEvents()) - before; n < 7 || n > 9 {
			t.Errorf("%d messages in 2 s of changes", n)
		}
		v.cancel()
		if err := <-v.subscribeErr; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		time.Sleep(time.Second)
		snapshots := fixture.snapshotCount.Load()
		time.Sleep(time.Minute)
		if fixture.snapshotCount.Load() != snapshots || fixture.activePollers.Load() != 0 {
			t.Error("the feed is still collecting without a viewer")
		}
	})
}

func TestAllViewersGetTheSameBytes(t *testing.T) {
	runWithFeed(t, func(t *testing.T, fixture *feedFixture) {
		viewer1, viewer2 := fixture.addViewer(t), fixture.addViewer(t)
		synctest.Wait()
		<-viewer1.messages
		<-viewer2.messages
		fixture.setFunctions(dashboard.FunctionRow{Name: "a", ReadyReplicas: 1})
		synctest.Sleep(300 * time.Millisecond)
		a, b := <-viewer1.messages, <-viewer2.messages
		if &a[0] != &b[0] {
			t.Errorf("the viewers got %q and %q in separate buffers, want one shared buffer", a, b)
		}
		if want := "event: change"; !bytes.HasPrefix(a, []byte(want)) {
			t.Errorf("message = %q, want the prefix %q", a, want)
		}
	})
}

func TestASlowViewerGetsTheNewestState(t *testing.T) {
	runWithFeed(t, func(t *testing.T, fixture *feedFixture) {
		slow := &viewer{messages: make(chan []byte, 1000), unblock: make(chan struct{}), subscribeErr: make(chan error, 1)}
		fixture.startSubscription(t.Context(), slow)
		synctest.Wait()
		for i := range 100 {
			fixture.setFunctions(dashboard.FunctionRow{Name: "a", ReadyReplicas: int32(i)})
			time.Sleep(250 * time.Millisecond)
		}
		if got := eventNames(slow.takeEvents()); got != "whole" {
			t.Fatalf("a blocked viewer got %q", got)
		}
		close(slow.unblock)
		if got := slow.takeEvents(); len(got) != 1 || !strings.HasPrefix(got[0], "event: whole") ||
			!strings.Contains(got[0], `"Running":99`) {
			t.Errorf("then came %q", got)
		}
		fixture.setFunctions(dashboard.FunctionRow{Name: "a"})
		time.Sleep(300 * time.Millisecond)
		if got := eventNames(slow.takeEvents()); got != "change" {
			t.Errorf("and then %q", got)
		}
	})
}

func TestNewViewerGetsNoStaleSnapshot(t *testing.T) {
	runWithFeed(t, func(t *testing.T, fixture *feedFixture) {
		first := fixture.addViewer(t)
		synctest.Wait()
		first.cancel()
		<-first.subscribeErr
		fixture.setFunctions(dashboard.FunctionRow{Name: "new"})
		got := fixture.addViewer(t).takeEvents()
		if len(got) != 1 {
			t.Fatalf("events of a new viewer = %q, want one snapshot", got)
		}
		if !strings.Contains(got[0], `"new"`) {
			t.Errorf("snapshot = %s, want it to list the function new", got[0])
		}
		if strings.Contains(got[0], `"Name":"a"`) {
			t.Errorf("snapshot = %s, want it without the removed function a", got[0])
		}
	})
}

func TestShutdownEndsStreams(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		feed := dashboard.NewFeed(func(time.Time) dashboard.Snapshot {
			return dashboard.Snapshot{}
		}, func(context.Context) {})
		ctx, stop := context.WithCancel(t.Context())
		go feed.Run(ctx)
		followResult := make(chan error)
		go func() { followResult <- feed.Subscribe(t.Context(), func([]byte) error { return nil }) }()
		synctest.Wait()
		stop()
		if err := <-followResult; !errors.Is(err, dashboard.ErrShutdown) {
			t.Error(err)
		}
	})
}
