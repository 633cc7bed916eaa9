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
	feed      *dashboard.Feed
	functions atomic.Pointer[[]dashboard.Function]
	snapshots atomic.Int64
	pollers   atomic.Int64 // currently running
}

// runWithFeed runs f in a synctest bubble with a running feed.
func runWithFeed(t *testing.T, f func(t *testing.T, s *feedFixture)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &feedFixture{}
		s.setFunctions(dashboard.Function{Name: "a"}, dashboard.Function{Name: "b"})
		s.feed = dashboard.NewFeed(func(now time.Time) dashboard.Snapshot {
			s.snapshots.Add(1)
			return dashboard.Snapshot{Now: now.UnixMilli(), Functions: *s.functions.Load()}
		}, func(ctx context.Context) {
			s.pollers.Add(1)
			defer s.pollers.Add(-1)
			<-ctx.Done()
		})
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go s.feed.Run(ctx)
		f(t, s)
	})
}

func (f *feedFixture) setFunctions(all ...dashboard.Function) { f.functions.Store(&all) }

// viewer collects the messages of a feed. It blocks after the first one until unblock is closed.
type viewer struct {
	got     chan []byte
	unblock chan struct{}
	cancel  context.CancelFunc
	result  chan error
}

func (f *feedFixture) addViewer(t *testing.T) *viewer {
	ctx, cancel := context.WithCancel(t.Context())
	v := &viewer{got: make(chan []byte, 1000), unblock: make(chan struct{}), cancel: cancel, result: make(chan error, 1)}
	close(v.unblock)
	f.follow(ctx, v)
	return v
}

func (f *feedFixture) follow(ctx context.Context, v *viewer) {
	go func() {
		v.result <- f.feed.Follow(ctx, func(message []byte) error {
			v.got <- message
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
		case message := <-v.got:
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
	runWithFeed(t, func(t *testing.T, s *feedFixture) {
		time.Sleep(time.Minute) // fake time
		if s.snapshots.Load() != 0 || s.pollers.Load() != 0 {
			t.Fatalf("%d snapshots and %d pollers without a viewer", s.snapshots.Load(), s.pollers.Load())
		}
		v := s.addViewer(t)
		first := v.takeEvents()
		if s.pollers.Load() != 1 {
			t.Errorf("%d pollers with one viewer, want 1", s.pollers.Load())
		}
		if len(first) != 1 || !strings.HasPrefix(first[0], "event: whole\n") || !strings.Contains(first[0], `"Name":"b"`) {
			t.Fatalf("first came %q", first)
		}
		s.setFunctions(dashboard.Function{Name: "a"}, dashboard.Function{Name: "c", State: dashboard.Ready})
		time.Sleep(300 * time.Millisecond)
		changes := v.takeEvents()
		if len(changes) != 1 {
			t.Fatalf("a change made %q", changes)
		}
		var c struct {
			Functions []dashboard.Function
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
			s.setFunctions(dashboard.Function{Name: "a", Running: int32(i)})
			time.Sleep(time.Millisecond)
		}
		if n := len(v.takeEvents()) - before; n < 7 || n > 9 {
			t.Errorf("%d messages in 2 s of changes", n)
		}
		v.cancel()
		if err := <-v.result; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		time.Sleep(time.Second)
		snapshots := s.snapshots.Load()
		time.Sleep(time.Minute)
		if s.snapshots.Load() != snapshots || s.pollers.Load() != 0 {
			t.Error("the feed is still collecting without a viewer")
		}
	})
}

func TestAllViewersGetTheSameBytes(t *testing.T) {
	runWithFeed(t, func(t *testing.T, s *feedFixture) {
		one, two := s.addViewer(t), s.addViewer(t)
		synctest.Wait()
		<-one.got
		<-two.got
		s.setFunctions(dashboard.Function{Name: "a", Running: 1})
		time.Sleep(300 * time.Millisecond)
		synctest.Wait()
		a, b := <-one.got, <-two.got
		if &a[0] != &b[0] || !bytes.HasPrefix(a, []byte("event: change")) {
			t.Errorf("%s and %s", a, b)
		}
	})
}

func TestASlowViewerGetsTheNewestState(t *testing.T) {
	runWithFeed(t, func(t *testing.T, s *feedFixture) {
		slow := &viewer{got: make(chan []byte, 1000), unblock: make(chan struct{}), result: make(chan error, 1)}
		s.follow(t.Context(), slow)
		synctest.Wait()
		for i := range 100 {
			s.setFunctions(dashboard.Function{Name: "a", Running: int32(i)})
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
		s.setFunctions(dashboard.Function{Name: "a"})
		time.Sleep(300 * time.Millisecond)
		if got := eventNames(slow.takeEvents()); got != "change" {
			t.Errorf("and then %q", got)
		}
	})
}

func TestNewViewerGetsNoStaleSnapshot(t *testing.T) {
	runWithFeed(t, func(t *testing.T, s *feedFixture) {
		first := s.addViewer(t)
		synctest.Wait()
		first.cancel()
		<-first.result
		s.setFunctions(dashboard.Function{Name: "new"})
		if got := s.addViewer(t).takeEvents(); len(got) != 1 || !strings.Contains(got[0], `"new"`) ||
			strings.Contains(got[0], `"Name":"a"`) {
			t.Errorf("got %q", got)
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
		ended := make(chan error)
		go func() { ended <- feed.Follow(t.Context(), func([]byte) error { return nil }) }()
		synctest.Wait()
		stop()
		if err := <-ended; !errors.Is(err, dashboard.ErrShutdown) {
			t.Error(err)
		}
	})
}
